"""Tests that results do not change unless a component's revision is incremented."""

import json
from pathlib import Path

import pytest

from testbed.engines.sim.startup.forkserver import start_server
from testbed.record import revisions
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from tests.regression import reference
from tests.regression.cases import CASES, UNGUARDED, build_run
from tests.regression.update import update_references
from tests.support.marks import mark_exhaustive

QUICK_NAMES = {
    "algorithm": (*BUILTIN_ALGORITHMS, "netmax.total_time", "netmax.graph=bipartite"),
    "collectives": ("lr_schedule",),
    "compute": ("lognormal", "pareto", "trace", "stragglers", "changes", "throughputs", "failures"),
    "dataset": ("fashion-mnist", "mnist", "fashion-mnist-small", "digits", "linear"),
    "horizon": ("outages", "adaptive", "last_round", "average.nbsync"),
    "model": ("softmax", "mlp", "lenet", "cnn", "transformer"),
    "network": (
        "ring", "mesh", "two-racks", "lan", "limits", "stock_buffers", "ring_pieces", "ring_pacing", "later_loss",
        "unused_links", "loss", "events", "cut", "random_events", "trace", "traffic", "streams", "reno", "long_paths",
        "flow_model", "large_packets", "no_slow_start",
    ),
    "optimiser": ("momentum", "nesterov", "adaptive_momentum", "adam"),
    "partition": ("dirichlet", "dirichlet_per_class", "shards", "classes", "quantity", "contiguous", "natural"),
    "tune": ("search",),
    "virtual": ("fedavg",),
    "workload": ("flip_labels", "scale", "lr_drops", "lr_cosine", "lr_schedule.sampled", "validation"),
}  # fmt: skip
QUICK_CASES = {f"{group}.{name}" for group, names in QUICK_NAMES.items() for name in names}
"""Cases that `make test` runs: every algorithm, most features and one emulated run."""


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


def test_quick_cases_exist() -> None:
    assert QUICK_CASES - CASES.keys() == set()


@pytest.mark.exhaustive
def test_every_incremented_component_has_a_case() -> None:
    covered = {component for name in CASES for component in reference.list_case_components(name)}
    assert revisions.REVISIONS.keys() - covered - UNGUARDED == set()


@pytest.mark.parametrize(("key", "error"), [("bytes", 1), ("arrival_times", 1e-5), ("losses", 1e-3)])
@pytest.mark.exhaustive
def test_update_needs_an_increment(key: str, error: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    name, file, stored = "algorithm.fedavg", tmp_path / "reference.json", reference.load_references()
    correct = stored[name]["output"][key][0]
    stored[name]["output"][key][0] += error
    file.write_text(json.dumps(stored))
    monkeypatch.setitem(revisions.REVISIONS, "algorithm.ssgd", revisions.get_revision("algorithm.ssgd") + 1)
    (message,) = update_references([name], file)
    assert f"{key}: " in message and "engine.sim, algorithm.fedavg, model.mlp" in message
    assert reference.load_references(file) == stored
    monkeypatch.setitem(revisions.REVISIONS, name, revisions.get_revision(name) + 1)
    assert update_references([name], file) == []
    assert reference.load_references(file)[name]["output"][key][0] == pytest.approx(correct, rel=1e-5)
