"""All seeds of the default experiment give the published runs. `test_make.py` checks the first one in CI."""

import subprocess
import sys

import pytest

from testbed.paths import EXPERIMENTS
from testbed.runner.loading import read_experiment
from tests.support.published_default import assert_matches_publication


@pytest.mark.timeout(1900)
def test_every_seed_gives_the_published_runs(tmp_path):
    file = EXPERIMENTS / "default.yaml"
    command = [sys.executable, "-m", "testbed", "run", file, "--engine", "virtual", "--results", tmp_path]
    result = subprocess.run(command, capture_output=True, text=True, timeout=1800, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    assert_matches_publication(tmp_path / "default", read_experiment(file).first.seeds)
