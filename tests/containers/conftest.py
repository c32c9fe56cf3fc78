"""Fixtures for container tests: a Docker daemon and the project's image."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.containers.base_image import BaseImageError
from tests.containers.compose import ComposeError
from tests.containers.daemon import Daemon, DaemonError, ensure_daemon
from tests.containers.image import OWNER, build_image
from tests.containers.project import Project

IMAGE = "wan-testbed"


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Exclude fixtures from the timeout, because the first test has to wait for the image build."""
    for item in items:
        if Path(__file__).parent in item.path.parents:
            item.add_marker(pytest.mark.timeout(900, func_only=True), append=False)


@pytest.fixture(scope="session")
def daemon() -> Iterator[Daemon]:
    """A Docker daemon. Tests are skipped if none is available."""
    try:
        with ensure_daemon() as instance:
            yield instance
    except DaemonError as reason:
        pytest.skip(str(reason))


@pytest.fixture(scope="session")
def project(daemon: Daemon, tmp_path_factory: pytest.TempPathFactory) -> Project:
    """A copy of the project, owned by the current user or, when running as root, by UID 1000."""
    return Project(tmp_path_factory.mktemp("project"), daemon, OWNER)


@pytest.fixture(scope="session")
def image(project: Project) -> str:
    """The name of an image built from the current source."""
    try:
        build_image(project)
    except (BaseImageError, ComposeError) as reason:
        pytest.skip(str(reason))
    return IMAGE
