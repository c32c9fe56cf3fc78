"""Tests for `testbed new`: generated files pass lint and tests unmodified, and errors write nothing."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.commands.templates.generate import Scaffold, TemplateError, copy_experiment, create_algorithm
from testbed.node.algorithm_loader import load_algorithm_file
from testbed.runner.loading import read_experiment
from tests.support.cli import run_cli

pytestmark = pytest.mark.exhaustive

ROOT = Path(__file__).resolve().parents[3]


def copy_project(folder: Path) -> Path:
    """Copy the parts of the project that a new algorithm needs."""
    for package in ("testbed", "algorithms"):
        shutil.copytree(ROOT / package, folder / package)
    (folder / "tests" / "sim").mkdir(parents=True)
    shutil.copy(ROOT / "pyproject.toml", folder)
    return folder


def run_python(folder: Path, *arguments: str) -> str:
    """Run Python, assert success and return stdout. Imports use the checkout in `folder` if there is one."""
    environment = {**os.environ, "PYTHONPATH": str(folder if (folder / "testbed").is_dir() else ROOT)}
    result = subprocess.run(
        [sys.executable, *arguments], cwd=folder, env=environment, text=True, capture_output=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_creates_algorithm_in_checkout(tmp_path: Path) -> None:
    project = copy_project(tmp_path)
    generated = create_algorithm("my_idea", project / "testbed", project=project)
    assert generated.algorithm == project / "algorithms" / "my_idea.py"
    assert generated.test == project / "tests" / "sim" / "test_my_idea.py"
    assert generated.entry == "my_idea"
    # Cover both ends of the import sort order, and the maximum name length.
    others = [create_algorithm(name, project, project=project) for name in ("a1", "zeta", "x" * 30)]
    paths = [str(path) for entry in (generated, *others) for path in (entry.algorithm, entry.test)]
    run_python(project, "-m", "ruff", "check", *paths)
    run_python(project, "-m", "ruff", "format", "--check", *paths)
    assert "MyIdea" in run_python(project, "-c", "import algorithms.my_idea as m; print(m.MyIdea)")
    assert "3 passed" in run_python(project, "-m", "pytest", "-q", "-p", "no:cacheprovider", str(generated.test))


def test_creates_algorithm_outside_checkout(tmp_path: Path) -> None:
    generated = create_algorithm("my_idea", tmp_path)
    assert generated == Scaffold(tmp_path / "my_idea.py", tmp_path / "test_my_idea.py", "./my_idea.py")
    assert load_algorithm_file(generated.algorithm).__name__ == "MyIdea"
    assert "algorithms: [./my_idea.py]" in "\n".join(generated.format_summary())
    assert "3 passed" in run_python(tmp_path, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_my_idea.py")


def test_creates_output_directory(tmp_path: Path) -> None:
    generated = create_algorithm("idea", ROOT, tmp_path / "new" / "ideas")
    assert generated.algorithm == tmp_path / "new" / "ideas" / "idea.py"
    assert not (ROOT / "algorithms" / "idea.py").exists()
    run_python(tmp_path, "-m", "ruff", "format", "--check", "--config", str(ROOT / "pyproject.toml"), str(tmp_path))


def test_keeps_tests_out_of_algorithms_package(tmp_path: Path) -> None:
    project = copy_project(tmp_path)
    generated = create_algorithm("idea", tmp_path.parent, project / "algorithms", project)
    assert generated.test == project / "tests" / "sim" / "test_idea.py"


@pytest.mark.parametrize("name", ["node", "algorithm", "hyper", "annotated"])
def test_class_name_does_not_shadow_imports(tmp_path: Path, name: str) -> None:
    cls = load_algorithm_file(create_algorithm(name, tmp_path).algorithm)
    assert cls.__name__ == f"{name.capitalize()}Algorithm"


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("MyIdea", 'invalid algorithm name "MyIdea"; use up to 30 lower-case letters'),
        ("my-idea", "invalid algorithm name"),
        ("1st", "invalid algorithm name"),
        ("", "invalid algorithm name"),
        ("lambda", 'invalid algorithm name "lambda"'),
        ("\u00fcber", "invalid algorithm name"),
        ("../idea", "invalid algorithm name"),
        ("x" * 31, "invalid algorithm name"),
        ("fedavg", "algorithms/fedavg.py already exists; choose another name"),
    ],
)
def test_rejects_invalid_names(tmp_path: Path, name: str, message: str) -> None:
    with pytest.raises(TemplateError, match=message):
        create_algorithm(name, tmp_path)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("existing", ["idea.py", "test_idea.py"])
def test_does_not_overwrite_files(tmp_path: Path, existing: str) -> None:
    (tmp_path / existing).write_text("mine")
    with pytest.raises(TemplateError, match=f"{existing} already exists; choose another name or another --directory"):
        create_algorithm("idea", tmp_path)
    assert [(path.name, path.read_text()) for path in tmp_path.iterdir()] == [(existing, "mine")]


def test_rejects_unwritable_directory(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(TemplateError, match=r"cannot write \S+: Not a directory; choose another --directory"):
        create_algorithm("idea", tmp_path, tmp_path / "file" / "below")
    with pytest.raises(TemplateError, match=r"cannot write \S+: File exists; choose another --directory"):
        create_algorithm("idea", tmp_path, tmp_path / "file")
    assert [path.name for path in tmp_path.iterdir()] == ["file"]


def test_new_experiment_passes_check(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "new", "experiment", "a first one")
    assert result.returncode == 0 and "testbed run 'a first one.yaml' --engine sim" in result.stdout
    assert run_cli(tmp_path, "check", "a first one.yaml").returncode == 0
    experiment = read_experiment(tmp_path / "a first one.yaml").first
    assert (experiment.controls, experiment.horizon.sustain) == (["local"], 3)


@pytest.mark.parametrize(
    "template",
    ["template", "default", "quickstart", "mesh", "non-iid", "slow-wan", "sweep"],
)
def test_new_experiment_falls_back_to_bundled_dataset(
    template: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("testbed.workload.datasets.fashion_mnist.FASHION_FILES", [tmp_path / "none"])
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    file = copy_experiment(tmp_path / "first.yaml", template)[0]
    sweep = read_experiment(file, "sim")
    assert {run.workload.data for run in sweep.runs} == {"digits"}
    assert sweep.first.fair


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([""], "expected a file name such as demo.yaml"),
        (["existing.yaml"], "existing.yaml already exists; choose another name"),
        (["existing.yaml/x"], "cannot write existing.yaml"),
        (["x", "--template", "quickstar"], '"quickstar" is not a built-in experiment; did you mean "quickstart"?'),
    ],
)
def test_new_experiment_rejects_invalid_arguments(arguments: list[str], message: str, tmp_path: Path) -> None:
    (tmp_path / "existing.yaml").write_text("mine")
    result = run_cli(tmp_path, "new", "experiment", *arguments)
    assert (result.returncode, result.stdout) == (2, "") and result.stderr.startswith(message)
    assert [path.name for path in tmp_path.iterdir()] == ["existing.yaml"]


def test_template_is_copied_with_its_data(tmp_path: Path) -> None:
    copy_experiment(tmp_path / "first.yaml", "cross-silo")
    copy_experiment(tmp_path / "second.yaml", "cross-silo")
    assert {"oslo.csv", "lima.csv", "pune.csv"} <= {path.name for path in (tmp_path / "sites").iterdir()}


@pytest.mark.parametrize("template", ["template", "cross-silo", "resnet18", "cifar", "cifar-equal-time"])
def test_new_experiment_names_every_written_file(template: str, tmp_path: Path) -> None:
    output = run_cli(tmp_path, "new", "experiment", "mine.yaml", "--template", template).stdout
    named = {tmp_path / line.removeprefix("wrote ") for line in output.splitlines() if line.startswith("wrote ")}
    assert named == {path for path in tmp_path.rglob("*") if path.is_file()}
    assert "fast" not in output
    assert ("docs/transfer.md#resnet-18" in output) == (template == "resnet18")
    assert ("testbed data get cifar10" in output) == (tmp_path / "augmented_cifar.py").exists()


def test_template_does_not_overwrite_code(tmp_path: Path) -> None:
    (tmp_path / "lora.py").write_text("mine")
    with pytest.raises(TemplateError, match=r"lora\.py"):
        copy_experiment(tmp_path / "first.yaml", "lora")
    assert (tmp_path / "lora.py").read_text() == "mine"
    assert not (tmp_path / "first.yaml").exists()
