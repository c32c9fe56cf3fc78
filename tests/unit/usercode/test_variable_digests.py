"""Tests of which environment variables can repeat a run."""

import pytest

from testbed.usercode.inputs.variables import ALL, hash_variables, name_variables


@pytest.mark.parametrize(
    ("name", "values", "repeats"),
    [
        ("CONFIG_KEY", ("short", "long"), True),
        ("MODEL_KEY", ("resnet18", "lenet"), True),
        ("WANDB_API_KEY", ("first", "second"), False),
        ("SERVICE_KEY", ("madeUp9f8e7d", "madeUp1a2b3c"), False),
        ("HF_TOKEN", ("abc", "def"), False),
        ("DATABASE", ("host=db password=first", "host=db password=second"), False),
        ("DATABASE", ("dbname=a password=first", "dbname=b password=first"), True),
        *[
            (name, ("1", "2"), False)
            for name in ("SLURM_JOB_ID", "SLURM_ARRAY_JOB_ID", "PBS_JOBID", "PATH", "HOSTNAME")
        ],
        ("OPTIONS", ("depth=2 class_token=learned", "depth=2 class_token=random"), True),
        ("DATABASE", ("SERVER=db;PWD={madeupword}", "SERVER=db;PWD={anotherword}"), False),
        *[
            (name, ("1", "2"), True)
            for name in ("SLURM_ARRAY_TASK_ID", "LSB_JOBINDEX", "TEMP", "TESTBED_LR", "DATA_PATH")
        ],
    ],
)
def test_only_credentials_and_the_machine_repeat_nothing(name, values, repeats, monkeypatch):
    digests = []
    for value in values:
        monkeypatch.setenv(name, value)
        digests.append(hash_variables([name]))
    assert (digests[0] != digests[1]) == repeats


@pytest.mark.parametrize(("name", "repeats"), [("SLURM_JOB_ID", False), ("SLURM_ARRAY_TASK_ID", True)])
def test_pass_over_the_variables_of_a_job(name, repeats, monkeypatch):
    monkeypatch.delenv(name, raising=False)
    before = hash_variables([f"SLURM_{ALL}"])
    monkeypatch.setenv(name, "7")
    assert (hash_variables([f"SLURM_{ALL}"]) != before) == repeats


def test_short_name_is_found_in_code_that_copies_the_environment(tmp_path):
    (tmp_path / "mine.py").write_text("import os\nenv = os.environ.copy()\nenv.get('LR'), env.get('STEPS')\n")
    assert name_variables([(str(tmp_path / "mine.py"), ALL)]) == {"LR", "STEPS*"}
