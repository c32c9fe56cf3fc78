"""Tests of the Compose services: a virtual run, the report server and the notebook, all unprivileged."""

import json
import os
import re
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator

import pytest

from tests.containers.image import BUILD_TIMEOUT
from tests.containers.project import Project
from tests.containers.wheels import forward_pip_settings

DOWN = ("--profile", "*", "down")
"""The documented command that removes all services, including those in a profile."""
LIVE_RUN = ("testbed", "run", "--engine", "live", "--keep-going", "experiments/near.yaml")
"""A live run on a network without latency, because the host kernel may lack netem."""
SYS_ADMIN, SETFCAP = 1 << 21, 1 << 31


@pytest.fixture(scope="module")
def stack(project: Project, image: str) -> Iterator[Project]:
    """The project after `docker compose up`, once the experiment has finished."""
    project.compose("up", "-d", EXPERIMENT="experiments/small.yaml")
    try:
        container = project.compose("ps", "-a", "-q", "testbed").strip()
        project.daemon.docker("wait", container, timeout=240)
        yield project
    finally:
        project.compose(*DOWN)


@pytest.fixture(scope="module")
def root_project(project: Project, image: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Project]:
    """A copy of the project that belongs to root."""
    if os.getuid() != 0:
        pytest.skip("creating a project that belongs to root requires root")
    copy = Project(tmp_path_factory.mktemp("root-project"), project.daemon, 0)
    yield copy
    copy.compose(*DOWN)


def read_capabilities(project: Project, service: str) -> set[int]:
    """Return the distinct values of the five capability sets of a service's command."""
    status = project.compose("run", "--rm", "-T", service, "cat", "/proc/1/status")
    return {int(mask, 16) for mask in re.findall(r"^Cap\w+:\t(\w+)$", status, re.MULTILINE)}


def read(url: str) -> str:
    with urllib.request.urlopen(url, timeout=10) as response:
        text: str = response.read().decode()
        return text


def wait_for(probe: Callable[[], str | None], timeout: float = 180) -> str:
    """Poll `probe` until it returns a value."""
    start = time.monotonic()
    while True:
        try:
            value = probe()
        except OSError:  # the server is not listening yet
            value = None
        if value:
            return value
        assert time.monotonic() - start < timeout, "timed out"
        time.sleep(0.5)


def test_experiment_succeeds(stack: Project) -> None:
    container = stack.compose("ps", "-a", "-q", "testbed").strip()
    code = stack.daemon.docker("inspect", "--format", "{{.State.ExitCode}}", container).stdout.strip()
    assert code == "0", stack.compose("logs", "testbed")
    assert (stack.folder / "results/small/ssgd/seed=1/DONE").exists()
    assert json.loads((stack.folder / "results/small/ssgd/seed=1/fidelity.json").read_text())["containers"] is True


def test_standalone_image_needs_no_mounts(project: Project, image: str) -> None:
    with forward_pip_settings() as settings:
        project.compose("build", "whole", timeout=BUILD_TIMEOUT, **settings)
    command = ("--entrypoint", "testbed", "wan-testbed-whole", "check", "experiments/small.yaml")
    for user in ("0", "1234"):
        result = project.daemon.docker("run", "--rm", "--user", user, *command)
        assert result.stdout.startswith("experiments/small.yaml: 1 run of ssgd"), result.stderr


def test_results_are_owned_by_caller(stack: Project) -> None:
    owners = {path.lstat().st_uid for path in stack.folder.rglob("*")}
    assert owners == {stack.owner}


def test_services_are_unprivileged(stack: Project) -> None:
    output = stack.compose("run", "--rm", "-T", "testbed", "cat", "/proc/1/status")
    status = dict(re.findall(r"^(\w+):\t(.*)$", output, re.MULTILINE))
    assert status["Uid"].split() == status["Gid"].split() == [str(stack.owner)] * 4
    assert status["Groups"].strip() == ""
    assert {int(status[name], 16) for name in ("CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb")} == {0}
    assert status["NoNewPrivs"] == "1"
    server = stack.compose("ps", "-q", "reports").strip()
    _, *users = stack.daemon.docker("top", server, "-eo", "uid,pid").stdout.splitlines()
    assert {line.split()[0] for line in users} == {str(stack.owner)}


def test_docker_stop_marks_run_interrupted(stack: Project) -> None:
    command = ["testbed", "run", "experiments/long.yaml"]
    container = stack.compose("run", "-d", "testbed", *command).split()[-1]
    run = stack.folder / "results/long/ssgd/seed=1"
    wait_for(lambda: "yes" if '"training"' in (run / "progress.json").read_text() else None)
    stack.daemon.docker("stop", container)
    assert (run / "FAILED").read_text().startswith("interrupted")
    stack.daemon.docker("rm", container)


def test_index_links_to_report(stack: Project) -> None:
    url = f"http://127.0.0.1:{stack.ports['REPORTS_PORT']}/"
    page = wait_for(lambda: read(url))
    assert "SSGD seed 1: done" in page
    link = re.search(r'href="(small/report\.html)"', page)
    assert link
    assert read(url + link[1]) == (stack.folder / "results/small/report.html").read_text()


def test_jupyter_url_opens_notebook(stack: Project) -> None:
    stack.compose("up", "-d", "jupyter")
    port = stack.ports["JUPYTER_PORT"]
    pattern = rf"(http://localhost:{port}/)lab/tree/analysis\.ipynb\?token=(\w+)"
    wait_for(lambda: "yes" if re.search(pattern, stack.compose("logs", "jupyter")) else None)
    match = re.search(pattern, stack.compose("logs", "jupyter"))
    assert match
    notebook = f"{match[1]}api/contents/analysis.ipynb"
    with pytest.raises(urllib.error.HTTPError, match="403"):
        read(notebook)
    assert "NBSync, NetMax, FedAvg, AD-PSGD and SSGD" in read(f"{notebook}?token={match[2]}")


def test_live_engine_runs_as_caller(stack: Project) -> None:
    assert read_capabilities(stack, "live") == {SYS_ADMIN}
    stack.compose("run", "--rm", "-T", "live", *LIVE_RUN)
    results = stack.folder / "results" / "near-live"
    assert (results / "ssgd/seed=1/DONE").exists()
    assert {path.lstat().st_uid for path in results.rglob("*")} == {stack.owner}


def test_live_engine_runs_in_root_project(root_project: Project) -> None:
    assert read_capabilities(root_project, "live") == {SYS_ADMIN | SETFCAP}
    root_project.compose("run", "--rm", "-T", "live", *LIVE_RUN)
    assert (root_project.folder / "results/near-live/ssgd/seed=1/DONE").exists()


def test_default_service_runs_in_root_project(root_project: Project) -> None:
    assert read_capabilities(root_project, "testbed") == {0}
    root_project.compose("up", "--exit-code-from", "testbed", "testbed", EXPERIMENT="experiments/small.yaml")
    assert (root_project.folder / "results/small/ssgd/seed=1/DONE").exists()


def test_down_removes_all_resources(stack: Project) -> None:
    stack.compose("up", "-d", "jupyter")  # a plain `down` leaves this service running
    label = f"label=com.docker.compose.project={stack.folder.name}"
    assert "jupyter" in stack.daemon.docker("ps", "--format", "{{.Names}}", "--filter", label).stdout
    stack.compose(*DOWN)
    for kind in (["ps", "--all"], ["network", "ls"], ["volume", "ls"]):
        assert stack.daemon.docker(*kind, "--quiet", "--filter", label).stdout == ""
