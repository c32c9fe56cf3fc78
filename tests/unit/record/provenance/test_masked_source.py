"""Copies of source code lose their credentials, and nothing else. All keys here are made up."""

import ast

import pytest

from testbed.paths import ALGORITHMS
from testbed.record.provenance.masked_source import mask_literals, read_masked_source

KEY = "madeup0Key0123"


@pytest.mark.parametrize(
    "source",
    [
        'WANDB_API_KEY = "{}"',
        "api_key: str | None = '{}'",
        'self.token = b"{}"',
        'wandb.login(key="{}")',
        'login("{}")',
        'SETTINGS = {{"password": "{}", "user": "me"}}',
        'os.environ["HF_TOKEN"] = "{}"',
        'os.environ.get("HF_TOKEN", "{}")',
        'os.getenv("HF_TOKEN") or "{}"',
        'parser.add_argument("--token", type=str, default="{}")',
        'run(["job", "--api-key", "{}"])',
        'os.system("job --token {} --fast")',
        'def f(secret="""{}"""): pass',
        'SECRET = (\n    "{}"\n    "more"\n)',
        'DATABASE = "postgresql://user:{}@database.invalid/study"',
        'get("https://{}@git.invalid/x")',
        'get("https://api.invalid/x?page=1&access_token={}")',
        'get(url, headers={{"Authorization": "Bearer {}"}})',
        'get(url, auth=("me", "{}"))',
        'connect("hf_{0}{0}{0}")',
        '# API_KEY = "{}"',
    ],
)
def test_credential_is_masked_and_the_code_stays_valid(source):
    text = source.format(KEY)
    masked = mask_literals(text)
    assert KEY not in masked
    assert "<hidden>" in masked
    assert masked.count("\n") == text.count("\n")
    ast.parse(masked)


@pytest.mark.parametrize(
    "source",
    [
        "max_tokens = 512",
        'tokenizer = "gpt2"',
        'pad_token = "<pad>"; token = "[CLS]"; unknown_token = "<|endoftext|>"',
        'best = pick(rows, key="val_loss")',
        'KEY = "accuracy"',
        'token = os.environ["HF_TOKEN"]',
        'TOKEN_VARIABLE = "HF_TOKEN"',
        'COLUMNS = ["password", "last_login_1"]',
        'url = f"postgresql://{user}:{password}@host/db"',
        'password = f"{prefix}"',
        'api_key = ""',
        'key_file = "secrets/id_25519"',
        '"""Pass --token to log in, or see https://example.invalid/@me."""',
        'parser.add_argument("--token", "-t", help="an access token")',
    ],
)
def test_ordinary_code_is_unchanged(source):
    assert mask_literals(source) == source


def test_built_in_algorithms_are_unchanged():
    for file in ALGORITHMS.glob("*.py"):
        assert read_masked_source(file) == file.read_bytes(), file


def test_shell_script_needs_no_quotes_and_keeps_its_encoding(tmp_path):
    script = tmp_path / "job.sh"
    script.write_bytes(f"# \xe9\nexport HF_TOKEN={KEY}\njob --password={KEY} --token $HF_TOKEN\n".encode("latin-1"))
    expected = "# \xe9\nexport HF_TOKEN=<hidden>\njob --password=<hidden> --token $HF_TOKEN\n"
    assert read_masked_source(script) == expected.encode("latin-1")
