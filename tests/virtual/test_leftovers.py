"""Commands that are told to end, and what a command inside a guest takes for left behind."""

from __future__ import annotations

import signal
from pathlib import Path

import pytest

from testbed.engines.emulated.workdirs import PrivateFolder
from tests.support.orphans import Command, nothing_left
from tests.virtual.conftest import RunInGuest

EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
seeds: [1, 2]
horizon: {time: 10 h, evaluate_every: 1 min, target: 99 %}
"""


@pytest.mark.parametrize(
    ("number", "times", "reason"),
    [(signal.SIGINT, 5, "KeyboardInterrupt"), (signal.SIGHUP, 1, "KeyboardInterrupt signal 1")],
    ids=["impatience", "a terminal that is closed"],
)
def test_all_runs_get_their_last_word(
    kernel: Path, tmp_path: Path, number: signal.Signals, times: int, reason: str
) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "temporary").mkdir()
    with nothing_left(tmp_path / "temporary"):
        command = Command(tmp_path / "x.yaml", tmp_path / "temporary", "--at-once", "2")
        for _ in range(2):
            command.until("training")
        command.disturb(number, times)
        assert command.end() == 130
    for seed in (1, 2):
        last_word = (tmp_path / "results" / "x" / "ssgd" / f"seed={seed}" / "FAILED").read_text()
        assert last_word.splitlines()[0].strip() == f"interrupted: {reason}"


def test_in_a_guest_nothing_of_its_host_is_left_behind(
    run_in_guest: RunInGuest, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whose files it sees, but neither the locks nor the processes."""
    monkeypatch.setenv("TMPDIR", "/tmp")  # where a command in the guest looks, too
    held = PrivateFolder()
    try:
        assert run_in_guest(Path(__file__).with_name("guest_leftovers.py")) == []
    finally:
        held.remove()
