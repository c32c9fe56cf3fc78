"""Tests of program output handling."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from testbed.engines.programs import session
from testbed.engines.programs.records import ProgramRecords
from testbed.engines.programs.supervisor import OutputLine
from testbed.record.run_dir import RunDir
from testbed.spec.run import RunSpec
from tests.support.result_factory import make_run_spec


def test_curve_uses_only_lines_with_target_metric(tmp_path: Path) -> None:
    run: RunSpec = make_run_spec("ddp", 1)  # the target is 80% accuracy
    records = ProgramRecords(run, RunDir.for_run(tmp_path, run))
    for time, text in ((1.0, '{"loss": 0.7}'), (2.0, '{"accuracy": 0.9, "loss": 0.3}'), (3.0, '{"loss": 0.2}')):
        records.add(OutputLine("w1", time, f"metric: {text}", is_stderr=False))
    assert (records.error, records.score, records.score_time) == ("", 0.9, 2.0)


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
