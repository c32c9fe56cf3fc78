"""An algorithm in a guest sees the user's variables, and what it reads and lists is recorded as on `sim`."""

import pytest

from testbed.engines.mininet.sdn.checks import check_sdn_dependencies
from testbed.record.tables import read_rows
from tests.support.edited_project import Project
from tests.support.observed_inputs import check_inputs, is_outdated, write_project

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("kernel")]


def test_variables_and_listings(tmp_path, monkeypatch):
    check_inputs(write_project(tmp_path, "virtual"), monkeypatch)


def test_other_variables_change_no_virtual_time(tmp_path, monkeypatch):
    project = write_project(tmp_path, "virtual")
    project.run(results="warm-up")  # it creates the checkpoint
    project.run(results="first")
    for index in range(300):
        monkeypatch.setenv(f"UNUSED_{index}", "a" * 200)
    project.run(results="other")
    first, other = (read_rows(tmp_path / name / "x/mine/seed=1/messages.parquet") for name in ("first", "other"))
    assert first == other


CONTROLLER = """
import os

from ryu.app import simple_switch_13

class Switch(simple_switch_13.SimpleSwitch13):
    mode = os.environ["MO" + "DE"]
"""


@pytest.mark.exhaustive
@pytest.mark.skipif(check_sdn_dependencies() is not None, reason=str(check_sdn_dependencies()))
def test_variable_of_a_controller(tmp_path, monkeypatch):
    (tmp_path / "switch.py").write_text(CONTROLLER)
    project = Project(tmp_path, algorithms=["ssgd"], engine="virtual")
    project.edit(network=project.content["network"] | {"controller": "./switch.py"})
    monkeypatch.setenv("MODE", "a")
    project.run()
    assert not is_outdated(project)
    monkeypatch.setenv("MODE", "b")
    assert is_outdated(project)
