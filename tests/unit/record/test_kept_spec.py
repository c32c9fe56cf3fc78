"""A spec beside results is held against the run that a file asks for, by other versions of the project, too."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.network.dynamics import Event
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec
from tests.support.result_factory import run_spec


def with_trace(*steps: tuple[float, float]) -> RunSpec:
    """A run on whose first link a file decides the rate."""
    run = run_spec("ssgd", 1)
    return replace(run, events=(Event("trace", (("s0", "centre"),), {}, steps),))


@pytest.fixture
def folder(tmp_path: Path) -> RunFolder:
    run = with_trace((0.0, 12e3), (1.0, 12e3))
    found = RunFolder.of(tmp_path, run)
    found.begin(run, {})
    return found


def test_a_trace_that_the_project_reads_otherwise_by_now_makes_no_other_run(folder: RunFolder) -> None:
    """A file of mahimahi's that holds "1" was 12 kbit/s once, and is 12 Mbit/s."""
    run = with_trace((0.0, 12e6), (1.0, 12e6))
    told = "network.events.trace: other values in the file"
    assert folder.spec.differences_from(run) == [told]  # the file itself was changed
    environment = folder.path / "env.json"
    environment.write_text(json.dumps({**json.loads(environment.read_text()), "reading": "of another version"}))
    assert folder.spec.differences_from(run) == []
    assert folder.spec.naming_differences(run) == [told]


def test_sites_may_be_called_otherwise(folder: RunFolder) -> None:
    run = with_trace((0.0, 12e3), (1.0, 12e3))
    sites = (replace(run.network.sites[0], name="Paris"), *run.network.sites[1:])
    links = (replace(run.network.links[0], a="Paris"), *run.network.links[1:])
    event = replace(run.events[0], links=(("Paris", "centre"),))
    named = replace(run, network=replace(run.network, sites=sites, links=links), events=(event,))
    assert folder.spec.differences_from(named) == []
    assert folder.spec.naming_differences(named) == ["names of sites"]
    assert folder.spec.naming_differences(run) == []
    elsewhere = replace(named, events=(replace(event, links=(("s1", "centre"),)),))
    assert folder.spec.differences_from(elsewhere) == ["network.events.links: [Paris, centre] -> [s1, centre]"]


def test_a_target_is_written_where_the_run_did_not_end_at_it(folder: RunFolder) -> None:
    run = with_trace((0.0, 12e3), (1.0, 12e3))
    asked = replace(run.horizon, target=0.5, metric="loss")
    folder.spec.update_target(asked)
    text = (folder.path / "spec.yaml").read_text()
    assert "  target: 0.5\n  metric: loss\n" in text and folder.spec.differences_from(run) == []
    (folder.path / "spec.yaml").write_text(text.replace("until_target: false", "until_target: true"))
    folder.spec.update_target(run.horizon)
    assert "  target: 0.5\n" in (folder.path / "spec.yaml").read_text()
