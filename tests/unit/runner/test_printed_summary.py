"""Tests of the summary of what runs printed."""

from pathlib import Path

from testbed.record.output import FILE, PRINTED, Line
from testbed.record.run_dir import RunDir
from testbed.runner.output import describe_output
from tests.support.result_factory import make_run_spec


def test_output_of_loading_appears_once(tmp_path: Path) -> None:
    work = []
    for speed, name in enumerate(("fedavg", "ssgd")):
        run = make_run_spec(name, 1)
        run_dir = RunDir.for_run(tmp_path, run)
        run_dir.path.mkdir(parents=True)
        (run_dir.path / "DONE").touch()
        printed = [("setup", f"Loading: 100%|##| 9/9 [{speed}it/s]"), ("setup", "new head"), ("w1", "hello")]
        (run_dir.path / FILE).write_text("".join(f"{Line(0.0, node, PRINTED, text)}\n" for node, text in printed))
        work.append((run, run_dir))
    summary = describe_output(work)
    assert [summary.count(text) for text in ("Loading:", "new head", "hello")] == [1, 1, 2]
