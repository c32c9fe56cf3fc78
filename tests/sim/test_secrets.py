"""Results hold no credential from a hyperparameter, an option or a source file. All keys here are made up."""

import re

import pytest

import testbed as tb
from testbed.runner.reuse.conflicts import ConflictError
from testbed.spec.hidden_values import mask_assignments
from tests.support.cli import run_cli
from tests.support.edited_project import MINE, Project

KEY = "madeup0Key"
ALGORITHM = f"""
from dataclasses import dataclass

from algorithms import fedavg

WANDB_API_KEY = "{KEY}Source"

class Mine(fedavg.FedAvg):
    @dataclass(frozen=True)
    class Hyper(fedavg.Hyper):
        api_key: str = ""
        max_tokens: int = 1
        database: str = ""

    async def worker(self, node):
        print("options:", self.hyper, WANDB_API_KEY)
        assert self.hyper.api_key.startswith("made" + "up")
        await super().worker(node)
"""


def make_project(directory, **sections):
    entry = {"use": MINE, "api_key": f"{KEY}1", "max_tokens": 512, "database": f"host=db password={KEY}Database"}
    project = Project(directory, algorithms=[entry], **sections)
    (directory / MINE).write_text(ALGORITHM)
    return project


def list_exposed(root):
    paths = list(root.rglob("*"))
    return [path for path in paths if KEY in path.name or (path.is_file() and KEY.encode() in path.read_bytes())]


def test_run_gets_the_value_and_results_do_not(tmp_path):
    project = make_project(tmp_path)
    project.run()
    assert not list_exposed(project.root)
    assert "api_key='<hidden>', max_tokens=512" in (project.root / "mine/seed=1/output.log").read_text()
    project.run()
    assert not list(project.root.rglob("superseded"))
    with pytest.raises(ConflictError, match="api_key") as error:
        project.run(f"algorithms.mine.api_key={KEY}2")
    assert KEY not in str(error.value)


@pytest.mark.slow
@pytest.mark.parametrize(
    "sections",
    [
        {"engine": "virtual"},
        {"matrix": {"algorithms.mine.api_key": [f"{KEY}2", f"{KEY}3"]}},
        {"tune": {"lr": [0.1, 0.2]}},
    ],
    ids=["virtual", "matrix", "tuning"],
)
def test_no_output_of_a_command_has_it(tmp_path, sections):
    project = make_project(tmp_path, **sections)
    setting = [] if "matrix" in sections else ["--set", f"algorithms.mine.api_key={KEY}4"]
    result = run_cli(tmp_path, "run", "x.yaml", *setting)
    assert result.returncode == 0, result.stderr
    assert KEY not in result.stdout + result.stderr
    assert "again" not in result.stdout
    assert not list_exposed(project.root)


@pytest.mark.slow
def test_python_call_is_recorded_without_it(tmp_path, monkeypatch):
    project = make_project(tmp_path, name="x")
    monkeypatch.chdir(tmp_path)
    tb.run(project.content, progress=False)
    assert not list_exposed(project.root)


@pytest.mark.draws
@pytest.mark.slow
def test_report_of_old_results_masks_it_and_their_runs_are_reused(tmp_path):
    project = make_project(tmp_path)
    project.run()
    spec = project.root / "mine/seed=1/spec.yaml"
    for name, value in (("api_key", f"{KEY}1"), ("database", f"host=db password={KEY}Database")):
        spec.write_text(re.sub(rf"({name}: \W?)hidden:\w+:\w+", rf"\g<1>{value}", spec.read_text()))
    assert run_cli(tmp_path, "report", "results/x", "--paper").returncode == 0
    assert list_exposed(project.root) == [spec]
    assert "max_tokens 512" in (project.root / "report.html").read_text()
    project.run()
    assert not list(project.root.rglob("superseded"))


@pytest.mark.parametrize(
    ("command", "masked"),
    [
        ("train --token abc123xyz --lr 1", "train --token <hidden> --lr 1"),
        ("train --hf-token=my-own-token", "train --hf-token=<hidden>"),
        ("train --password 'two words' -v", "train --password <hidden> -v"),
        ("sh -c 'train --api_key abc'", "sh -c 'train --api_key <hidden>'"),
        ("train +wandb.api_key=abc lr=1", "train +wandb.api_key=<hidden> lr=1"),
        ("train --fast --db postgresql://me:abc@host/db", "train --fast --db <hidden>"),
        ("git clone https://me:abc@host/x && train", "git clone <hidden> && train"),
        ("train --tokenizer gpt2 --max-tokens 512 --eos-token '</s>' --sort-key a1b2c3d4", None),
        ("train --token $HF_TOKEN --use-auth-token --output run_1 --key accuracy --token-file t0ken.txt", None),
    ],
)
def test_options_of_a_program(command, masked):
    assert mask_assignments(command) == (masked or command)
