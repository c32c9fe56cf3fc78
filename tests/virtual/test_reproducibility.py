"""Tests that runs are bitwise reproducible regardless of host load."""

import dataclasses
import os
from pathlib import Path

import pandas as pd
import pytest

from testbed.network.model import Tcp
from testbed.record.json_file import read_json
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import RunSpec
from tests.support.guest import assert_equal_records
from tests.support.small_runs import LOSSY_STAR, make_small_run, run_virtual

pytestmark = [pytest.mark.exhaustive, pytest.mark.usefixtures("private_services")]


RUNS = {
    "cubic": make_small_run("ssgd"),
    "bbr, loss and jitter": make_small_run("ssgd", network=LOSSY_STAR, tcp=Tcp("bbr")),
    "cubic, loss and jitter": make_small_run("fedavg", network=LOSSY_STAR, hyper={"fraction": 0.7}),
}
FULL_LENGTH = {name: make_small_run(name, horizon=Horizon(12, 0.5, 0.9)) for name in ("fedavg", "netmax")}
EARLY_STOPPED = {
    f"{name}, until its target": dataclasses.replace(run, horizon=dataclasses.replace(run.horizon, until_target=True))
    for name, run in FULL_LENGTH.items()
}


def run_all(kernel: Path, directory: Path, runs: dict[str, RunSpec], jobs: int | None = None) -> dict[str, RunDir]:
    """Execute runs in parallel and return their directories by name."""
    named = [
        dataclasses.replace(run, algorithm=dataclasses.replace(run.algorithm, label=f"{run.algorithm.name}-{index}"))
        for index, run in enumerate(runs.values())
    ]
    return dict(zip(runs, run_virtual(kernel, directory, named, jobs=jobs)[0], strict=True))


@pytest.fixture(scope="module")
def quiet(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, RunDir]:
    return run_all(kernel, tmp_path_factory.mktemp("quiet"), RUNS | EARLY_STOPPED | FULL_LENGTH)


@pytest.fixture(scope="module")
def busy(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, RunDir]:
    """Results obtained with a different path length, while five guests compete for at most two cores."""
    runs = RUNS | EARLY_STOPPED
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, sorted(cores)[:2])
    try:
        return run_all(kernel, tmp_path_factory.mktemp("a folder of another length"), runs, jobs=len(runs))
    finally:
        os.sched_setaffinity(0, cores)


@pytest.mark.parametrize("name", [*RUNS, *EARLY_STOPPED])
def test_runs_are_bitwise_identical(quiet: dict[str, RunDir], busy: dict[str, RunDir], name: str) -> None:
    assert_equal_records(quiet[name], busy[name])
    first, second = (read_json(runs[name].path / "fidelity.json")["resources"] for runs in (quiet, busy))
    assert first == second


@pytest.mark.parametrize("name", FULL_LENGTH)
def test_early_stopped_run_is_prefix_of_full_run(quiet: dict[str, RunDir], name: str) -> None:
    """The run stops one virtual second after reaching the target, regardless of evaluation delays on the host."""
    run_dirs = [quiet[name], quiet[f"{name}, until its target"]]
    long, short = (pd.read_parquet(directory.table_path("metrics")) for directory in run_dirs)
    scored = long[~long["node"].str.startswith("w")]  # the target applies to the average, not to one worker's model
    reached = scored["time"][scored["accuracy"] >= 0.9].min()
    assert reached < 10
    assert short["time"].max() <= reached + 0.5 + 1  # evaluation interval plus stop delay
    # The final evaluation adds a row for each worker's own model.
    short = short[(short["time"] < short["time"].max()) | ~short["node"].str.startswith("w")]
    # microsecond differences
    pd.testing.assert_frame_equal(short, long.iloc[: len(short)], check_exact=False, rtol=1e-5)
    ends = [pd.read_parquet(directory.table_path("links"))["time"].max() for directory in run_dirs]
    assert ends[0] == 12 and reached + 1 <= ends[1] <= reached + 1.5
