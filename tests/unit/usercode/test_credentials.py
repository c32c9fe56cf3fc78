"""Tests for the recognition of credentials, and for globals that come from the environment."""

import os
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from testbed.usercode.ast_digest import hash_code
from testbed.usercode.credentials import are_different, hash_value, is_credential
from testbed.usercode.errors import UserCodeError
from testbed.usercode.export import export_definition
from testbed.usercode.hidden_globals import get_hidden_globals
from testbed.usercode.loader import load_function

CREDENTIALS = (
    "WANDB_API_KEY HF_TOKEN HUGGING_FACE_HUB_TOKEN AWS_SECRET_ACCESS_KEY AWS_ACCESS_KEY_ID PGPASSWORD MYSQL_PWD "
    "DB_PASS GITHUB_PAT apiKey authtoken SENTRY_DSN SLACK_WEBHOOK_URL AZURE_STORAGE_CONNECTION_STRING TOKEN2 KEY"
)
SETTINGS = (
    "TOKENIZERS_PARALLELISM TOKENIZER MAX_TOKENS MAX_NEW_TOKENS TOKENS_PER_STEP PAD_TOKEN TOKEN_LIMIT HF_TOKEN_PATH "
    "SORT_KEY KEYFRAMES MONKEY AUTHOR NUM_PASSES PATH PWD NCCL_DEBUG SSH_AUTH_SOCK"
)


@pytest.fixture(autouse=True)
def environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("SITE", "user:7391-marker")
    monkeypatch.setenv("PIN", "7391")
    monkeypatch.setenv("UNRELATED", "digits")
    monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
    yield
    forget_hidden_globals()


def forget_hidden_globals() -> None:
    for name in get_hidden_globals():
        del os.environ[name]


def export_script(file: Path, statements: str) -> tuple[str, str, Any]:
    """Export a function that returns the global VALUE, and return its reference, its text and the value."""
    file.write_text(f"import os\n{statements}\ndef read():\n    return VALUE\n")
    namespace = vars(sys.modules["__main__"])
    exec(compile(file.read_text(), file, "exec"), namespace)
    reference = export_definition(namespace["read"])
    return reference, Path(reference.removesuffix(":read")).read_text(), namespace["VALUE"]


def test_names_of_credentials() -> None:
    assert [name for name in f"{CREDENTIALS} {SETTINGS}".split() if is_credential(name, "abc")] == CREDENTIALS.split()
    assert is_credential("DATABASE_URL", "postgres://me:abc@db/runs")
    assert is_credential("PASSWORD", "1234")
    assert not is_credential("DATABASE_URL", "postgres://me@db:5432/runs")
    assert is_credential("REPOSITORY", "https://abc-123@example.org/data.git")
    assert is_credential("REQUIREMENT", "lib @ git+HTTPS://abc@example.org/lib")
    for url in ("ssh://git@example.org/a", "https://example.org/a.git@main", "https://example.org?to=me@example.org"):
        assert not is_credential("REPOSITORY", url)
    assert not is_credential("KEY_DIM", "64")


def test_digests_are_salted_and_detect_changes() -> None:
    digest = hash_value("abc", "one experiment")
    assert digest[-32:] != hash_value("abc", "another")[-32:]
    assert not are_different(digest, "abc")
    assert are_different("abd", digest)
    assert are_different(digest, hash_value("abd", "one experiment"))


@pytest.mark.parametrize(
    "statements",
    [
        "VALUE = os.environ['SITE']",
        "VALUE = int(os.getenv('PIN'))",
        "VALUE = {'Authorization': f\"Bearer {os.environ['SITE']}\"}",
        "site = os.environ.get('SITE')\n_, VALUE = site.split(':')",
        "from os import environ as env\nVALUE = env['PIN'].encode()",
        "def get(name):\n    return os.environ[name]\nVALUE = {}\nVALUE['pin'] = get('PIN')",
        "VALUE = []\nVALUE.append(os.environ['SITE'])",
    ],
)
def test_global_from_the_environment_is_not_written(tmp_path: Path, statements: str) -> None:
    reference, text, value = export_script(tmp_path / "script.py", statements)
    assert "7391" not in text
    assert load_function(reference)() == value


@pytest.mark.parametrize(
    "statements", ["VALUE = 'digits'", "VALUE = 7391", "os.environ['PIN'] = '1'\nVALUE = os.path.abspath('data')"]
)
def test_other_globals_stay_readable(tmp_path: Path, statements: str) -> None:
    _, text, value = export_script(tmp_path / "script.py", statements)
    assert f"VALUE = {value!r}\n" in text


def test_digest_of_the_code_follows_the_value(tmp_path: Path) -> None:
    _, hidden, _ = export_script(tmp_path / "hidden.py", "VALUE = int(os.getenv('PIN'))")
    _, same, _ = export_script(tmp_path / "same.py", "VALUE = 7391")
    _, other, _ = export_script(tmp_path / "other.py", "VALUE = int(os.getenv('PIN')) + 1")
    edited = hidden.replace("return VALUE", "return -VALUE")
    assert hash_code(hidden.encode()) == hash_code(same.encode())
    assert len({hash_code(text.encode()) for text in (hidden, other, edited)}) == 3


@pytest.mark.parametrize(
    ("statements", "repeats"),
    [
        ("VALUE = os.environ['SLURM_JOB_ID']", False),
        ("VALUE = int(os.getenv('SLURM_JOB_ID', '0'))", False),
        ("JOB = os.environ.get('SLURM_JOB_ID') or 'local'\nVALUE = os.path.join('logs', f'job-{JOB}')", False),
        ("VALUE = os.environ['SLURM_ARRAY_TASK_ID']", True),
        ("VALUE = os.environ['SLURM_JOB_ID'] + os.environ['PIN']", True),
        ("VALUE = os.environ['SLURM_JOB_ID']\nVALUE += os.environ['PIN']", True),
        ("RATE = NUMBER\nVALUE = f'{os.getenv(\"HOME\")}/{RATE}'", True),
    ],
)
def test_digest_of_the_code_ignores_the_job(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, statements: str, repeats: bool
) -> None:
    digests = set()
    for number in ("101", "102"):
        for name in ("SLURM_JOB_ID", "SLURM_ARRAY_TASK_ID", "PIN"):
            monkeypatch.setenv(name, number)
        reference, text, value = export_script(tmp_path / f"job{number}.py", statements.replace("NUMBER", number))
        assert load_function(reference)() == value
        digests.add(hash_code(text.encode()))
    assert (len(digests) == 2) == repeats


def test_later_command_needs_the_same_value(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    reference, _, _ = export_script(tmp_path / "script.py", "VALUE = int(os.getenv('PIN'))")
    forget_hidden_globals()
    monkeypatch.setenv("PIN", "1")
    with pytest.raises(UserCodeError, match="VALUE came from the environment"):
        load_function(reference)
    monkeypatch.setenv("PIN", "7391")
    assert load_function(reference)() == 7391
