"""An algorithm in a guest sees the user's variables, and what it reads and lists is recorded as on `sim`."""

import pytest

from testbed.record.tables import read_rows
from tests.support.observed_inputs import check_inputs, write_project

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
