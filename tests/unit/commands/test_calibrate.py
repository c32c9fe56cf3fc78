"""Tests that `testbed calibrate` rejects invalid input with exit code 2 and writes nothing."""

import sys
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.record.run_dir import RunDir
from tests.support.cli_cases import EXPERIMENT, expect_error
from tests.support.result_factory import make_run_spec

KERNEL = {"TESTBED_KERNEL": sys.executable}
"""Any executable will do: validation fails before the kernel is started."""


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("softmax", "softmaxx", 'x.yaml:3: workload.model: "softmaxx" is not a model; did you mean "softmax"?'),
        ("10 Mbit/s", "10 ms", 'x.yaml:2: network.links.bandwidth: "10 ms" is '),
        ("[ssgd", "[./none.py", "x.yaml:5: algorithms[0]: no such file: none.py; check the path"),
    ],
)
def test_reports_invalid_file_in_one_line(tmp_path: Path, old: str, new: str, message: str) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace(old, new, 1))
    stderr = expect_error(tmp_path, "calibrate", "x.yaml", **KERNEL)
    assert stderr.startswith(message)
    assert stderr.count("\n") == 1


def test_rejects_missing_file(tmp_path: Path) -> None:
    stderr = expect_error(tmp_path, "calibrate", "none.yaml")
    assert "none.yaml" in stderr and stderr.count("\n") == 1


def test_rejects_zero_jobs(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    stderr = expect_error(tmp_path, "calibrate", "x.yaml", "--jobs", "0").splitlines()
    errors = [line for line in stderr if line.startswith("Error")]
    assert len(errors) == 1 and errors[0].startswith("Error: Invalid value for '--jobs' / '-j': ")


def test_requires_tuned_learning_rates(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(f"{EXPERIMENT}tune: {{lr: [0.1, 0.2]}}\n")
    stderr = expect_error(tmp_path, "calibrate", "x.yaml", **KERNEL)
    assert stderr == "learning rate tuning of x is incomplete; run the experiment first\n"


def test_requires_guest_kernel(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    stderr = expect_error(tmp_path, "calibrate", "x.yaml", TESTBED_KERNEL="/nowhere/linux")
    assert stderr == "TESTBED_KERNEL: /nowhere/linux is not an executable file; correct or unset it\n"


def test_rejects_unwritable_results_directory(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    stderr = expect_error(tmp_path, "calibrate", "x.yaml", "--results", "x.yaml", **KERNEL)
    assert stderr.startswith("x.yaml is not a directory; remove it, or use another --results")


@pytest.mark.parametrize("path", ["x-sim/ssgd", "x/ssgd", "x-sim/calibration/sim/into-one"])
@pytest.mark.exhaustive
def test_rejects_conflicting_runs_on_either_engine(tmp_path: Path, path: str) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    results, label = Path(path).parent, Path(path).name
    run = replace(make_run_spec(label, 1), experiment=results.name)
    folder = RunDir.for_run(tmp_path / "results" / results.parent, run)
    folder.begin(run, {})
    folder.finish()
    stderr = expect_error(tmp_path, "calibrate", "x.yaml", **KERNEL)
    assert stderr.splitlines()[1] == f"results/{results} contains 1 finished run with different settings."
