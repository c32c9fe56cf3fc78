"""Tests of the `lora` template. They need the `huggingface` extra, and download a model of 90 MB."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.commands.templates.generate import copy_experiment
from tests.support.cli import run_cli
from tests.support.orphans import ROOT

# Rank 4 in six layers of four 384 x 384 and two 384 x 1536 matrices, and in the pooler; and a head for four classes.
TRAINED_BYTES = 4 * (4 * (6 * (4 * 768 + 2 * 1920) + 768) + 4 * 385)


@pytest.mark.timeout(900)
def test_fine_tuned_model_reloads_with_its_score(tmp_path: Path) -> None:
    copy_experiment(tmp_path / "tune.yaml", "lora")
    env = {**os.environ, "PYTHONPATH": str(ROOT), "TESTBED_CONFINE": "0", "OMP_NUM_THREADS": "1"}
    command = [sys.executable, "-m", "tests.support.fine_tuning"]
    result = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=840, check=False)
    assert result.returncode == 0, result.stderr
    observed = json.loads(result.stdout.splitlines()[-1])

    assert observed["reloaded"] == pytest.approx(observed["reported"])
    assert observed["reported"] > 0.4  # there are four classes of equal size
    assert observed["head"] == ["classifier.weight", "classifier.bias"]
    assert observed["messages"].keys() == {"nbsync", "netmax", "fedavg", "adpsgd", "ssgd"}
    for size in observed["messages"].values():
        assert size == pytest.approx(TRAINED_BYTES, rel=0.01)


def test_failed_download_gives_one_message(tmp_path: Path) -> None:
    copy_experiment(tmp_path / "tune.yaml", "lora")
    result = run_cli(tmp_path, "check", "tune.yaml", HF_HUB_CACHE=str(tmp_path / "empty"), HF_HUB_OFFLINE="1")
    assert result.returncode == 2
    (message,) = result.stderr.splitlines()
    assert 'cannot load "sentence-transformers/all-MiniLM-L6-v2"' in message
    assert message.rstrip(".").endswith("set MODEL to a folder that save_pretrained wrote")
