"""What becomes of the lines that programs write, and which of PyTorch's modules take the time of a step."""

from __future__ import annotations

import importlib.util
import os
from pathlib import Path

import pytest
import torch

from testbed.engines.programs import session
from testbed.engines.programs.records import ProgramRecords
from testbed.engines.programs.supervisor import Line
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec
from tests.support.result_factory import run_spec

PYTHON = Path(session.__file__).parent / "hooks"


def test_only_lines_with_the_metric_of_the_target_are_points_of_the_curve(tmp_path: Path) -> None:
    run: RunSpec = run_spec("ddp", 1)  # to 80 % accuracy
    records = ProgramRecords(run, RunFolder.of(tmp_path, run))
    for time, text in ((1.0, '{"loss": 0.7}'), (2.0, '{"accuracy": 0.9, "loss": 0.3}'), (3.0, '{"loss": 0.2}')):
        records.add(Line("w1", time, f"metric: {text}", error=False))
    assert (records.fault, records.score, records.scored) == ("", 0.9, 2.0)


def test_metrics_count_however_much_a_program_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session, "MOST_OUTPUT", 10)
    reading, writing = os.pipe()
    text = session._Text("w1", reading, False)
    said = []
    for line in (b"more than ten bytes\n", b'lost\nmetric: {"loss": 1}\nlost\n', b"lost\n"):
        os.write(writing, line)
        said += [report["text"] for report in text.read()]
    os.close(writing)
    os.close(reading)
    assert said == [f"more than ten bytes\n{session.TOO_MUCH.decode()}", 'metric: {"loss": 1}']


def test_a_loss_and_a_transform_take_no_step(monkeypatch: pytest.MonkeyPatch) -> None:
    found = importlib.util.spec_from_file_location("pace", PYTHON / "sitecustomize.py")
    assert found is not None and found.loader is not None
    module = importlib.util.module_from_spec(found)
    found.loader.exec_module(module)
    pace, steps = module.Pace(), []
    monkeypatch.setattr(pace, "_next", lambda: steps.append(1) or 0.0)
    for one in (torch.nn.Flatten(), torch.nn.Linear(2, 2), torch.nn.CrossEntropyLoss()):
        pace.enter(one, None)
        pace.leave(one)
    assert len(steps) == 1
