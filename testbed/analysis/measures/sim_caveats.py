"""The known error of simulated results, and the settings that the model ignores, in words."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from testbed.calibration.unsupported import KEY, asked_for
from testbed.record.results import Results
from testbed.spec.run import RunSpec


def signed(error: float) -> str:
    """Format a share as a signed percentage: "+0.4 %"."""
    return f"{100 * error:+.1f} %"


def without_effect(run: RunSpec, folder: Path) -> list[str]:
    """Return network settings that had no effect on a run, as an experiment file names them: ["jitter", "red"].

    `folder` is the run's, where the engine recorded what its model left out. Early versions recorded nothing, and their
    model ignored all of them.
    """
    if run.engine != "sim":
        return []
    try:
        return list(json.loads((folder / "env.json").read_text())[KEY])
    except (OSError, ValueError, KeyError, TypeError):
        return asked_for(run)


def omissions(results: Results) -> tuple[str, ...]:
    """Return the settings without effect on any of the finished runs."""
    runs = [(results.specs[str(run.algorithm), int(str(run.seed))], str(run.path)) for run in results.done.itertuples()]
    ignored = [without_effect(run, Path(folder)) for run, folder in runs]
    return tuple(dict.fromkeys(setting for settings in ignored for setting in settings))


def omissions_in_words(settings: Sequence[str]) -> str:
    """For example "the model leaves out: jitter, red"; empty where all settings had their effect."""
    return f"the model leaves out: {', '.join(settings)}" if settings else ""


def truth_in_words(results: Results) -> str:
    """Say how accurate simulated results are and what they leave out; empty where none is simulated."""
    if all(run.engine != "sim" for run in results.specs.values()):
        return ""
    return "; ".join(filter(None, (_error_in_words(results), omissions_in_words(omissions(results)))))


def _error_in_words(results: Results) -> str:
    calibration = results.calibration
    if results.calibration_doubt:
        return f"Not calibrated: {results.calibration_doubt}; run testbed calibrate again"
    if calibration is None:
        return "Not calibrated against emulation; run testbed calibrate"
    parts = []
    kinds = {"target": f"time to {calibration.goal}", "worker": "workers' times", "probe": "bulk probes"}
    for kind, what in kinds.items():
        worst = calibration.worst(kind, results.algorithms)
        if worst is None:
            continue
        if worst.error is None:
            engine = "virtual" if worst.sim is None else "sim"
            parts.append(f"{what} of {worst.label} only on the {engine} engine")
        else:
            parts.append(f"{what} off by up to {signed(worst.error)}")
    return f"Against emulation (seed {calibration.seed}): " + ", ".join(parts)
