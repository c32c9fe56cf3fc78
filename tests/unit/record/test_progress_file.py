"""Tests for reading and writing progress files."""

import json
import os
from pathlib import Path
from typing import Any

import pytest

from testbed.record.progress import Progress
from testbed.record.progress_file import FILE, BatchProcess, Report, Reporter, find_reports, read_report
from testbed.record.run_dir import RunDir
from testbed.spec.serialisation import deserialise, serialise
from tests.support.result_factory import make_run_spec


def test_tolerates_directory_deleted_during_scan(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for label in ("fedavg", "ssgd"):
        spec = make_run_spec(label, 1)
        folder = RunDir.for_run(tmp_path, spec)
        folder.begin(spec, {})
        Reporter([(spec, folder)]).update(Progress(label, 1, "done"))
    scratch = tmp_path / "demo" / "fedavg" / "scratch"
    scratch.mkdir()
    real_scandir = os.scandir

    def remove_scratch_first(path: Any = ".") -> Any:
        if Path(path) == scratch:
            scratch.rmdir()
        return real_scandir(path)

    monkeypatch.setattr(os, "scandir", remove_scratch_first)
    reports = [
        (path.relative_to(tmp_path).as_posix(), report.progress.label) for path, report in find_reports(tmp_path)
    ]
    assert reports == [("demo/fedavg/seed=1", "fedavg"), ("demo/ssgd/seed=1", "ssgd")]
    assert not scratch.exists()


@pytest.mark.parametrize(
    ("key", "value"),
    [("metric", "beauty"), ("horizon", 0), ("horizon", None), ("written", "now"), ("curve", [[1]]), ("command", 5),
     ("progress", {"label": "a", "seed": 1, "state": "dreaming"}),
     ("progress", {"label": "a", "seed": 1, "state": "training", "detail": 5})],
)  # fmt: skip
def test_ignores_incompatible_report(key: str, value: Any, tmp_path: Path) -> None:
    spec = make_run_spec("a", 1)
    folder = RunDir.for_run(tmp_path, spec)
    folder.begin(spec, {})
    Reporter([(spec, folder)]).update(Progress("a", 1, "training", time=3.0, score=0.5, scored=2.0))
    file = folder.path / FILE
    content = json.loads(file.read_text())
    report = read_report(file)
    assert report is not None
    assert (report.progress.score, report.curve) == (0.5, [(2.0, 0.5)])
    file.write_text(json.dumps(content | {key: value}))
    assert read_report(file) is None


def test_final_evaluation_replaces_point_at_same_time(tmp_path: Path) -> None:
    reporter = Reporter([(make_run_spec("a", 1), RunDir(tmp_path))])
    reporter.update(Progress("a", 1, "training", score=0.5, scored=2.0))
    reporter.update(Progress("a", 1, "done", score=0.6, scored=2.0))
    assert json.loads((tmp_path / FILE).read_text())["curve"] == [[2.0, 0.6]]


def test_stored_keys_are_stable(tmp_path: Path) -> None:
    report = Report(Progress("fedavg", 1, "done", dead=[]), [], 60.0, "accuracy", BatchProcess(1, 2, 3.0, 4), 5.0, 6.0)
    stored = serialise(report)
    assert stored["command"].pop("namespace") == ""  # earlier versions did not write it
    assert stored["command"] == {"process": 1, "born": 2, "began": 3.0, "runs": 4}
    assert (stored["written"], stored["left"]) == (5.0, 6.0)
    (tmp_path / FILE).write_text(json.dumps(stored))
    assert read_report(tmp_path / FILE) == deserialise(Report, stored) == report
