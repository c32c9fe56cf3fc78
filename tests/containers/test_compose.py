"""`docker compose up`: an experiment on the virtual engine, its report and the notebook, all as the caller."""

from __future__ import annotations

import json
import re
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator

import pytest

from tests.containers.conftest import BUILD
from tests.containers.project import Project
from tests.containers.wheels import pip_settings


@pytest.fixture(scope="module")
def up(project: Project, image: str) -> Iterator[Project]:
    """After `docker compose up`, and when the experiment has ended."""
    project.compose("up", "-d", EXPERIMENT="experiments/small.yaml")
    try:
        container = project.compose("ps", "-q", "testbed").strip()
        project.daemon.docker("wait", container, limit=120)
        yield project
    finally:
        project.compose("down")


def read(address: str) -> str:
    with urllib.request.urlopen(address, timeout=10) as answer:
        text: str = answer.read().decode()
        return text


def eventually(look: Callable[[], str | None], limit: float = 60) -> str:
    """What `look` finds as soon as it finds something."""
    began = time.monotonic()
    while True:
        try:
            found = look()
        except OSError:  # nobody listens yet
            found = None
        if found:
            return found
        assert time.monotonic() - began < limit, "it does not come"
        time.sleep(0.2)


def test_the_experiment_ends_well(up: Project) -> None:
    container = up.compose("ps", "-q", "testbed").strip()
    code = up.daemon.docker("inspect", "--format", "{{.State.ExitCode}}", container).stdout.strip()
    assert code == "0", up.compose("logs", "testbed")
    assert (up.folder / "results/small/ssgd/seed=1/DONE").exists()
    assert json.loads((up.folder / "results/small/ssgd/seed=1/fidelity.json").read_text())["containers"] is True


def test_an_image_for_other_machines_needs_no_folders(project: Project, image: str) -> None:
    with pip_settings() as settings:
        project.compose("build", "whole", limit=BUILD, **settings)
    command = ("run", "--rm", "--entrypoint", "testbed", "wan-testbed-whole", "check", "experiments/small.yaml")
    done = project.daemon.docker(*command)
    assert done.stdout.startswith("experiments/small.yaml: 1 run of ssgd"), done.stderr


def test_results_belong_to_the_caller(up: Project) -> None:
    owners = {path.lstat().st_uid for path in up.folder.rglob("*")}
    assert owners == {up.owner}


def test_nothing_runs_as_root_or_could_become_it(up: Project) -> None:
    said = up.compose("run", "--rm", "-T", "testbed", "cat", "/proc/1/status")
    status = dict(re.findall(r"^(\w+):\t(.*)$", said, re.MULTILINE))
    assert status["Uid"].split() == status["Gid"].split() == [str(up.owner)] * 4
    assert status["Groups"].strip() == ""
    assert {int(status[name], 16) for name in ("CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb")} == {0}
    assert status["NoNewPrivs"] == "1"
    server = up.compose("ps", "-q", "reports").strip()
    _, *users = up.daemon.docker("top", server, "-eo", "uid,pid").stdout.splitlines()
    assert {line.split()[0] for line in users} == {str(up.owner)}


def test_a_stopped_run_gets_its_last_word(up: Project) -> None:
    command = ["testbed", "run", "experiments/long.yaml"]
    container = up.compose("run", "-d", "testbed", *command).split()[-1]
    run = up.folder / "results/long/ssgd/seed=1"
    eventually(lambda: "yes" if '"training"' in (run / "progress.json").read_text() else None)
    up.daemon.docker("stop", container)
    assert (run / "FAILED").read_text().startswith("interrupted")
    up.daemon.docker("rm", container)


def test_the_first_page_leads_to_the_report(up: Project) -> None:
    address = f"http://127.0.0.1:{up.ports['REPORTS_PORT']}/"
    page = eventually(lambda: read(address))
    assert "ssgd seed 1: done" in page
    link = re.search(r'href="(small/report\.html)"', page)
    assert link
    assert read(address + link[1]) == (up.folder / "results/small/report.html").read_text()


def test_jupyter_prints_an_address_that_opens_the_notebook(up: Project) -> None:
    up.compose("up", "-d", "jupyter")
    port = up.ports["JUPYTER_PORT"]
    pattern = rf"(http://localhost:{port}/)lab/tree/analysis\.ipynb\?token=(\w+)"
    eventually(lambda: "yes" if re.search(pattern, up.compose("logs", "jupyter")) else None)
    found = re.search(pattern, up.compose("logs", "jupyter"))
    assert found
    notebook = f"{found[1]}api/contents/analysis.ipynb"
    with pytest.raises(urllib.error.HTTPError, match="403"):
        read(notebook)
    assert "NBSync, NetMax, FedAvg, AD-PSGD and SSGD" in read(f"{notebook}?token={found[2]}")


def test_the_live_engine_runs_as_the_caller_too(up: Project) -> None:
    """On a network without delays, because not every kernel has them; a busy machine only marks the run."""
    command = ["testbed", "run", "--engine", "live", "--keep-going", "experiments/near.yaml"]
    up.compose("run", "--rm", "-T", "live", *command)
    results = up.folder / "results" / "near-live"
    assert (results / "ssgd/seed=1/DONE").exists()
    assert {path.lstat().st_uid for path in results.rglob("*")} == {up.owner}


def test_down_leaves_nothing(up: Project) -> None:
    up.compose("down")
    label = f"label=com.docker.compose.project={up.folder.name}"
    for kind in (["ps", "--all"], ["network", "ls"], ["volume", "ls"]):
        assert up.daemon.docker(*kind, "--quiet", "--filter", label).stdout == ""
