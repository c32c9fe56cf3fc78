"""Tests of program output handling and of the step time hook."""

from __future__ import annotations

import importlib.util
import os
from pathlib import Path

import pytest
import torch

from testbed.engines.programs import session
from testbed.engines.programs.records import ProgramRecords
from testbed.engines.programs.supervisor import OutputLine
from testbed.record.run_dir import RunDir
from testbed.spec.run import RunSpec
from tests.support.result_factory import make_run_spec

HOOKS_DIR = Path(session.__file__).parent / "hooks"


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


def test_parameterless_modules_are_not_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    spec = importlib.util.spec_from_file_location("step_hook", HOOKS_DIR / "sitecustomize.py")
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    timer, steps = module.StepTimer(), []
    monkeypatch.setattr(timer, "_next_step_time", lambda: steps.append(1) or 0.0)
    for layer in (torch.nn.Flatten(), torch.nn.Linear(2, 2), torch.nn.CrossEntropyLoss()):
        timer.pre_forward(layer, None)
        timer.post_forward(layer)
    assert len(steps) == 1
