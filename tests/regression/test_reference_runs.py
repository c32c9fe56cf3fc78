"""Tests that results do not change unless a component's revision is incremented."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from testbed.engines.sim.forkserver import start_server
from testbed.record import revisions
from tests.regression import reference
from tests.regression.cases import CASES, UNGUARDED, build_run
from tests.regression.update import update_references
from tests.support.marks import mark_exhaustive

SLOW_CASES = ("virtual.", "model.resnet", "model.mobilenet", "model.lstm", "dataset.shakespeare")
QUICK_CASES = {name for name in CASES if name.count(".") < 2 and not name.startswith(SLOW_CASES)}
QUICK_CASES |= {"algorithm.netmax.total_time", "virtual.fedavg"}
"""Cases that `make test` runs: every algorithm, most features, NetMax's default solver and one emulated run."""


@pytest.fixture(scope="module", autouse=True)
def preload_torch() -> None:
    start_server([build_run("model.cnn")])


@pytest.mark.parametrize("name", mark_exhaustive(CASES, keep=QUICK_CASES))
def test_output_matches_the_reference(name: str, tmp_path: Path) -> None:
    if missing := reference.find_missing_requirement(name):
        pytest.skip(missing)
    stored = reference.load_references().get(name)
    if stored is None or stored["revisions"] != reference.collect_revisions(name):
        pytest.fail(f"{name} has no reference for its revisions; run: {reference.UPDATE_COMMAND} {name}", pytrace=False)
    if error := reference.find_unversioned_change(name, stored, reference.run_case(name, tmp_path)):
        pytest.fail(error, pytrace=False)


@pytest.mark.exhaustive
def test_every_feature_and_incremented_component_has_a_case() -> None:
    covered = {component for name in CASES for component in reference.list_case_components(name)}
    assert {*revisions.FEATURES, *dict(revisions.REVISION_LOG)} - covered - UNGUARDED == set()


@pytest.mark.parametrize(("key", "error"), [("bytes", 1), ("arrival_times", 1e-5), ("losses", 1e-3)])
@pytest.mark.exhaustive
def test_update_needs_an_increment(key: str, error: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    name, file, stored = "algorithm.fedavg", tmp_path / "reference.json", reference.load_references()
    correct = stored[name]["output"][key][0]
    stored[name]["output"][key][0] += error
    file.write_text(json.dumps(stored))
    monkeypatch.setattr(revisions, "REVISION_LOG", [*revisions.REVISION_LOG, ("algorithm.ssgd", "unrelated")])
    (message,) = update_references([name], file)
    assert f"{key}: " in message and "engine.sim, algorithm.fedavg, model.mlp" in message
    assert reference.load_references(file) == stored
    revisions.REVISION_LOG.append((name, "a fix"))
    assert update_references([name], file) == []
    assert reference.load_references(file)[name]["output"][key][0] == pytest.approx(correct, rel=1e-5)
