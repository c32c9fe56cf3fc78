"""Received results cannot reach the user's files through symbolic links."""

import shutil
from urllib.request import urlopen

import pytest

import testbed as tb
from testbed.record.symlinks import ExternalLinkError, check_symlinks
from tests.support.cli import print_comparison, run_cli, run_without_report
from tests.support.timeout import TIMEOUT
from tests.support.web_server import serve_results

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 10 ms}
algorithms: [fedavg]
horizon: {time: 1 s, evaluate_every: 0.5 s, target: 50%}
engine: sim
matrix: {workload.lr: [0.1, 0.2]}
"""
SECRET = "my private notes"
REFUSAL = "leaves the results through a symbolic link"


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    directory = tmp_path_factory.mktemp("finished")
    (directory / "x.yaml").write_text(EXPERIMENT)
    (directory / "notes.txt").write_text(SECRET)
    assert run_without_report(directory, "x.yaml", "--jobs=1").returncode == 0
    return directory


@pytest.fixture
def project(finished, tmp_path):
    return shutil.copytree(finished, tmp_path / "project")


@pytest.fixture
def config(project):
    return min(project.glob("results/x/*=*"))


def link(path, target):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.symlink_to(target)


@pytest.mark.parametrize(
    "command",
    ["report x.yaml", "report results/x", "report {}", "run x.yaml --replace", "trace {}", "gallery x.yaml"],
)
def test_commands_refuse_a_linked_output(project, config, command):
    link(project / "results/x/sweep.csv", "../../notes.txt")
    result = run_cli(project, *command.format(config).split())
    assert result.returncode == 2
    assert f"sweep.csv {REFUSAL}" in result.stderr
    assert (project / "notes.txt").read_text() == SECRET


@pytest.mark.parametrize("name", ["paper", ".lock", "ssgd", "fedavg/seed=2", "fedavg/seed=1/spec.yaml"])
@pytest.mark.parametrize("target", ["notes.txt", "missing/file", ".", "results/x-other"])
def test_load_refuses_links_to_files_directories_and_missing_paths(project, config, name, target):
    link(config / name, project / target)
    with pytest.raises(ExternalLinkError):
        tb.load(config)


def test_finds_a_link_behind_an_internal_link(project, config):
    link(config / "paper", "../.hidden")
    link(config.parent / ".hidden/figures.tex", project / "notes.txt")
    with pytest.raises(ExternalLinkError, match=r"figures\.tex"):
        check_symlinks(config)


def test_internal_links_and_linked_results_work(project, config):
    link(config / "fedavg/seed=1/up", "../../..")
    link(config.parent / "wandb/wandb/offline-run-1/logs/debug-core.log", project / "notes.txt")
    link(project / "results/x", config.parent.rename(project / "elsewhere"))
    assert print_comparison(project, "x.yaml").returncode == 0
    assert list(tb.load(project / "results/x").runs["state"]) == ["done", "done"]


@pytest.mark.parametrize("name", ["fedavg/seed=1/FAILED", "../link_speed.md"])
def test_dashboard_names_the_link_until_it_is_removed(project, config, name, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(project / "cache"))
    if name.endswith("FAILED"):
        (config / "fedavg/seed=1/DONE").unlink()
    link(config / name, project / "notes.txt")
    pages = ["x/", f"x/{config.name}/", f"x/{config.name}/fedavg/seed=1/", ""]
    with serve_results(project / "results") as address:

        def read(page):
            with urlopen(address + page, timeout=TIMEOUT) as response:
                return response.read().decode()

        for page in pages:
            assert SECRET not in read(page)
        assert REFUSAL in read(pages[1])
        assert REFUSAL in read(pages[2])
        (config / name).unlink()
        for page in pages:
            assert REFUSAL not in read(page)
