"""The README's main command, with the first seed of the default experiment, which must give the published runs."""

import shutil
import subprocess

import pytest
import yaml

from testbed.paths import EXPERIMENTS, PROJECT
from testbed.record import load
from tests.support.published_default import assert_matches_publication

NAMES = {"nbsync": "NBSync", "netmax": "NetMax", "fedavg": "FedAvg", "adpsgd": "AD-PSGD", "ssgd": "SSGD"}


@pytest.fixture
def results(tmp_path):
    """A directory in the checkout's results, where the Makefile writes."""
    directory = PROJECT / "results" / f"test-make-{tmp_path.stat().st_ino}"
    yield directory
    shutil.rmtree(directory, ignore_errors=True)


@pytest.mark.timeout(900)
def test_run_experiment_emulates_the_five_algorithms_to_their_target(results, tmp_path):
    experiment = yaml.safe_load((EXPERIMENTS / "default.yaml").read_text())
    file = tmp_path / "first-seed.yaml"
    file.write_text(yaml.safe_dump({**experiment, "name": results.name, "seeds": [1]}))
    command = ["make", "run-experiment", f"EXPERIMENT={file}"]
    result = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=850, check=False)
    assert result.returncode == 0, result.stdout + result.stderr

    stored = load(results)
    assert {run.engine for run in stored.specs.values()} == {"virtual"}
    best = stored.metrics.groupby("algorithm")["accuracy"].max()
    report = (results / "report.html").read_text()
    for label, name in NAMES.items():
        assert best[label] >= 0.84, label
        assert name in result.stdout and name in report
    assert (results / "time_to_accuracy.png").read_bytes().startswith(b"\x89PNG")
    assert_matches_publication(results, seeds=[1])
