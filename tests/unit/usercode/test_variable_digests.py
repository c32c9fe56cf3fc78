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
    ],
)
def test_only_a_credential_repeats_nothing(name, values, repeats, monkeypatch):
    digests = []
    for value in values:
        monkeypatch.setenv(name, value)
        digests.append(hash_variables([name]))
    assert (digests[0] != digests[1]) == repeats


def test_short_name_is_found_in_code_that_copies_the_environment(tmp_path):
    (tmp_path / "mine.py").write_text("import os\nenv = os.environ.copy()\nenv.get('LR'), env.get('STEPS')\n")
    assert name_variables([(str(tmp_path / "mine.py"), ALL)]) == {"LR", "STEPS*"}
