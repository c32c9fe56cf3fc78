"""Tests for the comparison of stored specs with requested runs."""

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.network.dynamics import Event
from testbed.record import load
from testbed.record.run_dir import RunDir
from testbed.record.stored_spec import hash_spec
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import read_spec_yaml
from tests.support.result_factory import make_run_spec


def make_trace_run(*steps: tuple[float, float]) -> RunSpec:
    """Return a run whose first link follows a bandwidth trace."""
    run = make_run_spec("ssgd", 1)
    return replace(run, events=(Event("trace", (("s0", "centre"),), {}, steps),))


@pytest.fixture
def folder(tmp_path: Path) -> RunDir:
    run = make_trace_run((0.0, 12e3), (1.0, 12e3))
    run_dir = RunDir.for_run(tmp_path, run)
    run_dir.begin(run, {})
    return run_dir


def test_other_contents_of_a_trace_are_a_conflict(folder: RunDir) -> None:
    run = make_trace_run((0.0, 12e6), (1.0, 12e6))
    assert folder.spec.find_conflicts(run) == ["network.events.trace: file contents differ"]


def test_renamed_sites_are_not_a_conflict(folder: RunDir) -> None:
    run = make_trace_run((0.0, 12e3), (1.0, 12e3))
    sites = (replace(run.network.sites[0], name="Paris"), *run.network.sites[1:])
    links = (replace(run.network.links[0], a="Paris"), *run.network.links[1:])
    event = replace(run.events[0], links=(("Paris", "centre"),))
    renamed = replace(run, network=replace(run.network, sites=sites, links=links), events=(event,))
    assert folder.spec.find_conflicts(renamed) == []
    assert folder.spec.find_minor_changes(renamed) == ["site names"]
    assert folder.spec.find_minor_changes(run) == []
    other_link = replace(renamed, events=(replace(event, links=(("s1", "centre"),)),))
    assert folder.spec.find_conflicts(other_link) == ["network.events.links: [Paris, centre] -> [s1, centre]"]


def test_update_target_skips_until_target_runs(folder: RunDir) -> None:
    run = make_trace_run((0.0, 12e3), (1.0, 12e3))
    horizon = replace(run.horizon, target=0.5, metric="loss")
    folder.spec.update_target(horizon)
    text = (folder.path / "spec.yaml").read_text()
    assert "  target: 0.5\n  metric: loss\n" in text and folder.spec.find_conflicts(run) == []
    (folder.path / "spec.yaml").write_text(text.replace("until_target: false", "until_target: true"))
    folder.spec.update_target(run.horizon)
    assert "  target: 0.5\n" in (folder.path / "spec.yaml").read_text()


def test_unknown_engine_is_reported_as_incompatible(folder: RunDir) -> None:
    path = folder.path / "spec.yaml"
    path.write_text(path.read_text().replace("engine: virtual", "engine: future"))
    assert folder.spec.find_conflicts(make_run_spec("ssgd", 1)) == ["spec.yaml is corrupt or incompatible"]
    assert load(folder.path.parents[1]).runs["state"].tolist() == ["damaged"]


def test_long_lists_in_plain_yaml_stay_fresh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run = make_run_spec("ssgd", 1)
    run = replace(run, compute=replace(run.compute, slowdown=(1.5,) * 1001))
    with monkeypatch.context() as patch:
        patch.setattr("testbed.spec.spec_yaml.MAX_LIST_ITEMS", 10**9)  # as earlier versions wrote them
        (folder := RunDir.for_run(tmp_path, run)).begin(run, {})
    text = folder.spec.path.read_text()
    assert text.count("  - 1.5\n") == 1001 and read_spec_yaml(text) == run
    assert folder.spec.fingerprint == hash_spec(text, run)
    assert not replace(folder.spec, fingerprint="").find_conflicts(run)
