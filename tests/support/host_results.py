"""Reading of the runs that the tests of the hosts engine compare."""

import json
from pathlib import Path

from testbed.record.tables import read_rows


def read_table(run: Path, table: str) -> list[dict]:
    assert (run / "DONE").exists(), (run / "FAILED").read_text() if (run / "FAILED").exists() else f"{run} is missing"
    return read_rows(run / f"{table}.parquet")


def read_fidelity(run: Path) -> dict:
    return json.loads((run / "fidelity.json").read_text())


def assert_equal_losses(run: Path, reference: Path, min_rounds: int) -> None:
    """Assert that the server's loss is identical in every round that both runs have evaluated."""
    losses, expected = (
        {row["version"]: row["loss"] for row in read_table(path, "metrics")} for path in (run, reference)
    )
    rounds = sorted(losses.keys() & expected.keys())
    assert len(rounds) >= min_rounds
    assert [losses[version] for version in rounds] == [expected[version] for version in rounds]


def count_steps(run: Path, worker: str = "", since: float = 0.0) -> int:
    """Return the number of computations of one worker or of all."""
    spans = [row for row in read_table(run, "spans") if row["phase"] == "compute" and row["start"] >= since]
    return sum(worker in ("", row["node"]) for row in spans)
