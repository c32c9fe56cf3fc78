"""Export to Weights & Biases as offline runs, which `wandb sync` can upload."""

import hashlib
import os
import re
import shutil
from collections.abc import Sequence
from pathlib import Path

from testbed.record.masked_files import copy_masked
from testbed.tools.trackers.tracked_run import TrackedRun, list_curves


def write(runs: Sequence[TrackedRun], out_dir: Path) -> None:
    """Write runs to `<out_dir>/wandb`, replacing earlier exports of the same runs."""
    os.environ["WANDB_ERROR_REPORTING"] = "false"  # read when wandb is imported
    import wandb

    settings = wandb.Settings(
        mode="offline", silent=True, console="off", disable_git=True, save_code=False, x_disable_stats=True,
        x_disable_meta=True, x_disable_machine_info=True,
    )  # fmt: skip
    out_dir.mkdir(parents=True, exist_ok=True)
    for run in runs:
        prefix = hashlib.sha256(f"{run.experiment}/{run.name}".encode()).hexdigest()[:16]
        for old_dir in (out_dir / "wandb").glob(f"offline-run-*-{prefix}*"):
            shutil.rmtree(old_dir)
        run_id = prefix + os.urandom(4).hex()  # W&B refuses the ID of a run that was deleted there
        with wandb.init(
            id=run_id, dir=out_dir, project=re.sub(r"[/\\#?%:]", "-", run.experiment), group=run.algorithm,
            name=run.name, config=run.parameters, settings=settings,
        ) as wandb_run:  # fmt: skip
            for name in list_curves(run.curve):
                wandb_run.define_metric(name, step_metric="time")
            for point in run.curve.to_dict("records"):
                wandb_run.log(point)
            wandb_run.summary.update(run.results)
            for file in run.files:
                copy = copy_masked(file, Path(wandb_run.dir))  # save() alone creates a symlink, which could dangle
                wandb_run.save(str(copy), base_path=wandb_run.dir, policy="now")
