"""Tests for the choice between a warm and a cold start, and for the adaptation of commands."""

import pytest

from testbed.engines.programs.launch_env import DEFAULT_ENV, Process
from testbed.engines.programs.launcher import adapt_command, find_preloads


@pytest.mark.parametrize(
    ("source", "preloads"),
    [
        ("import os, torch\nos.environ['A'] = '1'", ["torch"]),
        ("import os\nrank = os.environ['RANK']\nfrom numpy import ones", ["numpy"]),
        ("import os\nos.environ['OMP_NUM_THREADS'] = '2'\nimport torch", []),
        ("import os\nos.environ.setdefault('HF_HOME', 'cache')\ndef main():\n    import transformers", []),
        ("import sys\nsys.path.insert(0, 'vendor')\nimport numpy", []),
    ],
)
def test_preloads_only_what_the_script_does_not_configure(tmp_path, source, preloads):
    (tmp_path / "train.py").write_text(source)
    assert find_preloads(["python", str(tmp_path / "train.py")]) == preloads
    (tmp_path / "numpy.py").touch()
    assert find_preloads(["python", str(tmp_path / "train.py")]) == []


@pytest.mark.parametrize(
    ("env", "options"),
    [
        ({}, ()),
        ({"HF_HOME": "/models"}, ("--cpu", "--main_process_ip", "w2")),
        ({"HF_HOME": "/models", "ACCELERATE_USE_CPU": "false"}, ()),
    ],
)
def test_accelerate_uses_cpu_without_default_configuration(env, options):
    process = Process("w3", "w3", ("accelerate", "launch", "a.py"), DEFAULT_ENV | {"MASTER_ADDR": "w2"} | env)
    assert adapt_command(process) == ("accelerate", "launch", *options, "a.py")
