"""The same file and seed give the same records to the last bit, whatever the machine does besides."""

from __future__ import annotations

import dataclasses
import hashlib
import multiprocessing
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pandas as pd
import pytest

from testbed.network.model import Tcp
from testbed.record.json_file import read_json
from testbed.record.run_dir import RunFolder
from testbed.record.tables import TABLES
from testbed.spec.horizon import Horizon
from testbed.spec.run import RunSpec
from tests.virtual.small import ROUGH, carry_out, small


def _burn(stop: multiprocessing.synchronize.Event) -> None:
    block = b"x" * 65536
    while not stop.is_set():
        hashlib.sha256(block).digest()


@contextmanager
def busy_cores(count: int) -> Iterator[None]:
    """Processes that use up `count` cores while the body runs."""
    context = multiprocessing.get_context("spawn")
    stop = context.Event()
    burners = [context.Process(target=_burn, args=(stop,)) for _ in range(count)]
    for burner in burners:
        burner.start()
    try:
        yield
    finally:
        stop.set()
        for burner in burners:
            burner.join(10)


def assert_equal_records(one: RunFolder, other: RunFolder) -> None:
    for folder in (one, other):
        assert folder.failure is None, folder.failure
    for name in TABLES:
        first, second = pd.read_parquet(one.table(name)), pd.read_parquet(other.table(name))
        assert len(first) > 5 or name in ("notes", "changes")  # nobody notes anything here, and no link changes
        pd.testing.assert_frame_equal(first, second, check_exact=True, obj=name)
        assert one.table(name).read_bytes() == other.table(name).read_bytes()


RUNS = {
    "cubic": small("ssgd"),
    "bbr, loss and jitter": small("ssgd", network=ROUGH, tcp=Tcp("bbr")),
    "cubic, loss and jitter": small("fedavg", network=ROUGH, hyper={"fraction": 0.7}),
}
WHOLE = {name: small(name, horizon=Horizon(12, 0.5, 0.9)) for name in ("fedavg", "netmax")}
EARLY = {
    f"{name}, until its target": dataclasses.replace(run, horizon=dataclasses.replace(run.horizon, until_target=True))
    for name, run in WHOLE.items()
}


def results(kernel: Path, folder: Path, runs: dict[str, RunSpec]) -> dict[str, RunFolder]:
    """All of them side by side, as far as there are cores."""
    named = [
        dataclasses.replace(run, algorithm=dataclasses.replace(run.algorithm, label=f"{run.algorithm.name}-{number}"))
        for number, run in enumerate(runs.values())
    ]
    return dict(zip(runs, carry_out(kernel, folder, named)[0], strict=True))


@pytest.fixture(scope="module")
def quiet(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, RunFolder]:
    return results(kernel, tmp_path_factory.mktemp("quiet"), RUNS | EARLY | WHOLE)


@pytest.fixture(scope="module")
def busy(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, RunFolder]:
    """The same on a busy machine, and in a folder of another length."""
    with busy_cores(2):
        return results(kernel, tmp_path_factory.mktemp("a folder of another length"), RUNS | EARLY)


@pytest.mark.parametrize("name", [*RUNS, *EARLY])
def test_two_runs_are_equal_to_the_last_bit(quiet: dict[str, RunFolder], busy: dict[str, RunFolder], name: str) -> None:
    assert_equal_records(quiet[name], busy[name])
    first, second = (read_json(runs[name].path / "fidelity.json")["resources"] for runs in (quiet, busy))
    assert first == second


@pytest.mark.parametrize("name", WHOLE)
def test_a_run_that_ends_at_its_target_is_the_beginning_of_the_whole_one(
    quiet: dict[str, RunFolder], name: str
) -> None:
    """It ends a second after the target was reached, however long others keep the evaluation waiting."""
    folders = [quiet[name], quiet[f"{name}, until its target"]]
    long, short = (pd.read_parquet(folder.table("metrics")) for folder in folders)
    reached = long["time"][long["accuracy"] >= 0.9].min()
    assert reached < 10
    assert short["time"].max() <= reached + 0.5 + 1  # the next look, and the word that it is over
    # The final evaluation adds a row for each worker's own model.
    short = short[(short["time"] < short["time"].max()) | ~short["node"].str.startswith("w")]
    pd.testing.assert_frame_equal(short, long.iloc[: len(short)], check_exact=False, rtol=1e-5)  # some microseconds
    ends = [pd.read_parquet(folder.table("links"))["time"].max() for folder in folders]
    assert ends[0] == 12 and reached + 1 <= ends[1] <= reached + 1.5
