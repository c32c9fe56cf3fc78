"""On the live engine, runs share their files, so one that reads another's output fails."""

from tests.support.cli import run_without_report
from tests.support.resuming_program import read_steps, write_project


def test_run_that_resumes_from_another_fails_however_often_it_is_repeated(tmp_path):
    write_project(tmp_path, "engine: live\n")
    for writer in ("first", "second"):
        result = run_without_report(tmp_path, "x.yaml", "--keep-going")
        assert result.returncode == 1, result.stderr
        assert (
            f"read checkpoint.json, which a run of {writer}"
            in (tmp_path / "results/x/second/seed=1/FAILED").read_text()
        )
    (tmp_path / "checkpoint.json").unlink()
    assert run_without_report(tmp_path, "x.yaml", "--keep-going").returncode == 0
    for label in ("first", "second"):
        assert read_steps(tmp_path / "results/x" / label / "seed=1") == [1, 2, 3]
