"""Tests of program output handling."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.engines.programs import session
from testbed.engines.programs.records import ProgramRecords
from testbed.engines.programs.supervisor import OutputLine
from testbed.record.run_dir import RunDir
from testbed.spec.run import ProgramSpec, RunSpec
from tests.support.result_factory import make_run_spec


def test_curve_uses_only_lines_with_target_metric(tmp_path: Path) -> None:
    run: RunSpec = make_run_spec("ddp", 1)  # the target is 80% accuracy
    records = ProgramRecords(run, RunDir.for_run(tmp_path, run))
    for time, text in ((1.0, '{"loss": 0.7}'), (2.0, '{"accuracy": 0.9, "loss": 0.3}'), (3.0, '{"loss": 0.2}')):
        records.add(OutputLine("w1", time, f"metric: {text}", is_stderr=False))
    assert (records.error, records.score, records.score_time) == ("", 0.9, 2.0)


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        ([(1, '\x1b[36m(Worker pid=7)\x1b[0m metric: {"accuracy": 0.5} [repeated 2x]')], (0.5, 1)),
        ([(1, 'a metric: {"accuracy": 0.5}'), (1.2, 'b metric: {"accuracy": 0.5}')], (0.5, 1)),  # an echo
        ([(1, 'a metric: {"accuracy": 0.5}'), (3, 'a metric: {"accuracy": 0.5}')], (0.5, 3)),  # a plateau
        ([(time, 'a metric: {"accuracy": 0.5, "round": 1}') for time in (1, 3)], (0.5, 1)),
        ([(1, "best metric: {'accuracy': 1}"), (2, 'my_metric: {"accuracy": 1}')], (None, 0)),
        ([(1, "epoch 3: top-1 62.5%, lr 0.1"), (2, "epoch 4 begins")], (0.625, 1)),
    ],
)
def test_reads_log_formats(tmp_path: Path, lines: list[tuple[float, str]], expected: tuple[float, float]) -> None:
    run = make_run_spec("ddp", 1)
    program = ProgramSpec("train", metrics=r"epoch (?P<round>\d+): top-1 (?P<accuracy>[\d.]+)")
    run = replace(run, algorithm=replace(run.algorithm, programs=(program,)))
    records = ProgramRecords(run, RunDir.for_run(tmp_path, run))
    for time, text in lines:
        records.add(OutputLine("w1", time, text, is_stderr=False))
    assert (records.error, records.score, records.score_time) == ("", *expected)


def test_keeps_metrics_after_output_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "MAX_OUTPUT", 10)
    read_fd, write_fd = os.pipe()
    text = session._OutputStream("w1", read_fd, False)
    output = []
    for line in (b"more than ten bytes\n", b'lost\nmetric: {"loss": 1}\nlost\n', b"lost\n"):
        os.write(write_fd, line)
        output += [report["text"] for report in text.read()]
    os.close(write_fd)
    os.close(read_fd)
    assert output == [f"more than ten bytes\n{session.TRUNCATION_NOTICE.decode()}", 'metric: {"loss": 1}']
