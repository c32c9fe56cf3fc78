"""The same code gets the same caveats and refusals, whatever its name.

`TRAIT_RUNS=all` also runs the three forms of every built-in algorithm, instead of a sample.
"""

import os
import shutil
from dataclasses import fields, replace
from pathlib import Path

import pytest

import testbed as tb
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.validity.observed_traits import observe_traits
from testbed.analysis.preview import PlannedComparison, WorkloadPreview
from testbed.api import Traits
from testbed.commands.templates.builtin_copy import render_modules
from testbed.errors import UserError
from testbed.record.results import load
from testbed.record.spec_diff import diff_specs
from testbed.record.tables import MEAN, RING_TAGS
from testbed.runner.loading import read_document
from testbed.runner.validation.settings_checks import preview_caveats
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.loader.ineffective_settings import check_keys
from testbed.spec.note_names import WEIGHTED
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.spec.serialisation import deserialise, serialise
from tests.support import heterogeneous
from tests.support.cli import call_without_report
from tests.support.quadratic import WORKLOAD, Quadratic, load_builtin

pytestmark = pytest.mark.exhaustive

NAMES = [name for name in BUILTIN_ALGORITHMS if name != "local"]
SAMPLE = NAMES if os.environ.get("TRAIT_RUNS") == "all" else ["fedavg", "nbsync", "netmax"]
SETTINGS = heterogeneous.SETTINGS | {
    "dgc": {"warm_up": 2},
    "diloco": {"local_steps": 2, "synchronous_steps": 2},
    "netmax": {"period": 0},
}
STAR = {"preset": "star", "workers": 4, "links": {"bandwidth": "20 Mbit/s", "rtt": "20 ms"}}
TASK = {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1, "partition": {"quantity": 1.5}}
HORIZON = {"time": "1 s", "evaluate_every": "0.25 s", "target": "60%"}
BASE = {
    "name": "x",
    "engine": "sim",
    "fair": False,  # the caveats describe differences that `fair` removes
    "network": STAR | {"tcp": {"ring_pacing": True}},
    "workload": TASK | {"payload": "10 kB"},
    "compute": {"step": "20 ms", "slowdown": [1, 1, 1, 2], "compression": {"top_k": "1 Gbit/s"}},
    "horizon": HORIZON,
}
ALIGNED = {"workload": TASK | {"weighting": "samples"}, "horizon": HORIZON | {"score": "average"}}
TIMED = {"workload": {"parameters": "1M", "precision": "bf16", "batch_size": 8}, "horizon": {"rounds": 3}}
UNEQUAL = WorkloadPreview(samples=[("mine", 1, f"w{index}", size) for index, size in enumerate((70, 10, 10, 10), 1)])
SCRATCH = """
from dataclasses import replace
from testbed.api import PLAIN_SGD, Algorithm, Traits

class Mine(Algorithm):
    async def worker(self, node): ...

    def get_traits(self):
        return {}
"""


def write_forms(directory: Path, name: str) -> list[str]:
    """Return a built-in algorithm, a copy without `copied_from` and an empty subclass."""
    directory.mkdir()
    for module, source in render_modules("copied", name, "Copied").items():
        (directory / f"{module}.py").write_text(source.replace("copied_from", "# copied_from"))
    parent = load_builtin(name).__name__
    (directory / "derived.py").write_text(f"from algorithms.{name} import {parent}\nclass Derived({parent}): pass\n")
    return [name, str(directory / "copied.py"), str(directory / "derived.py")]


def write_algorithm(path: Path, source: str) -> str:
    path.write_text(source)
    return str(path)


def make_entry(use: str, name: str = "") -> dict:
    return {"use": use, "label": "mine", "display_name": "Mine", **SETTINGS.get(name, {})}


def read(algorithms, **sections):
    return read_document(Document("x", BASE | sections | {"algorithms": algorithms}), Path("x.yaml"))


def run(results: Path, algorithms, **sections) -> None:
    experiment = BASE | sections | {"algorithms": algorithms}
    call_without_report(tb.run, experiment, results=results, jobs=1, progress=False)


def list_caveats(sweep):
    """Return the caveats that follow from the settings, using only what the runs would store."""
    runs = [deserialise(RunSpec, serialise(spec)) for spec in sweep.runs]
    runs[0] = replace(runs[0], algorithm=replace(runs[0].algorithm, display_name="Mine"))  # stored with the experiment
    return [*check_keys(sweep), *PlannedComparison(runs, UNEQUAL).check_comparison(searched=())]


def list_kinds(sweep) -> list[str]:
    return [caveat.kind for caveat in list_caveats(sweep)]


def find_refusal(entry) -> str:
    try:
        read([entry], **TIMED)
    except UserError as error:
        return str(error).replace(Path(entry["use"]).stem, "NAME")
    return ""


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.usefixtures("unconfined")
def test_all_forms_get_the_same_caveats_and_refusals(name, tmp_path):
    entries = [make_entry(use, name) for use in write_forms(tmp_path / "code", name)]
    refusals = {find_refusal(entry) for entry in entries}
    sweeps = [read([entry, "fedavg", "asgd", "adpsgd"]) for entry in entries]
    shutil.rmtree(tmp_path / "code")

    assert len(refusals) == 1
    assert bool(refusals.pop()) == (name in ("centralised", "colearning", "dse_sgd", "hermes", "dgc", "diloco"))
    assert list_caveats(sweeps[0]) == list_caveats(sweeps[1]) == list_caveats(sweeps[2])
    builtin, copy, subclass = (sweep.runs[0].algorithm.resolve_traits(sweep.runs[0].network) for sweep in sweeps)
    assert None not in vars(builtin).values()
    assert copy == builtin
    rounds = None if builtin.rounds == "periodic" else builtin.rounds
    assert subclass == replace(builtin, needs_lr_agreement=True, rounds=rounds)


@pytest.mark.parametrize("name", SAMPLE)
def test_stored_results_need_none_of_the_users_files(name, tmp_path):
    forms = write_forms(tmp_path / "code", name)
    entries = [make_entry(use, name) | {"label": f"m{i}", "display_name": f"M{i}"} for i, use in enumerate(forms)]
    run(tmp_path, [*entries, "adpsgd"])
    predicted = read([entries[0]]).runs[0].algorithm.traits.scored_model
    shutil.rmtree(tmp_path / "code")
    results = load(tmp_path / "x")
    assert observe_traits(results)["m0"].scored_model == predicted
    found = []
    for entry in entries:
        caveats = Comparison(results.only([(entry["label"], 1), ("adpsgd", 1)])).caveats
        found.append([(caveat.kind, caveat.severity, entry["label"] in caveat.subject) for caveat in caveats])
    assert found[0] == found[1] == found[2]
    expected = {"fedavg": "weighting", "nbsync": "score", "netmax": "graph"}.get(name, "untuned")
    assert expected in [kind for kind, _, _ in found[0]]


@pytest.mark.parametrize("name", BUILTIN_ALGORITHMS)
def test_builtins_do_what_they_declare(name):
    problem = Quadratic(4, replace(WORKLOAD, weighting="samples"))
    seconds = 4.0 if name in ("hermes", "planned_gossip") else 0.7
    result = heterogeneous.run(name, seconds, speeds=(1, 1, 1, 1), problem=problem, score="average")
    traits = AlgorithmConfig(name, name, heterogeneous.SETTINGS.get(name, {})).traits
    scored = {snapshot.node for snapshot in result.snapshots if snapshot.version}
    assert scored
    assert (traits.scored_model == "replicas") == (len(scored - {MEAN}) > 1)
    assert traits.supplies_average == (MEAN in scored and traits.scored_model == "global")
    if not traits.pools_data:  # test_centralised.py checks the weighting of pooled mini-batches
        assert traits.follows_weighting == any(note["name"] == WEIGHTED for note in result.notes)
    if name != "pipeline":  # only several pipelines form rings
        assert traits.uses_rings == any(message["tag"].endswith(RING_TAGS) for message in result.messages)


EFFECTS = {
    "weighting": ("weighting='samples'", "", "ssgd", {}, "weighting"),
    "follows_weighting": ("", "follows_weighting=True", "ssgd", ALIGNED, "weighting"),
    "scored_model": ("scored_model='replicas'", "", "asgd", {}, "score"),
    "has_stale_updates": ("has_stale_updates=True", "", "adpsgd", {}, "score"),
    "supplies_average": (
        "has_stale_updates=True", "has_stale_updates=True, supplies_average=True", "adpsgd", ALIGNED, "score",
    ),
    "resets_optimiser": ("resets_optimiser=True", "", "ssgd", {"workload": TASK | {"momentum": 0.9}}, "optimiser"),
    "graph": ("graph='complete'", "graph='ring'", "dpsgd", {}, "graph"),
    "uses_rings": ("uses_rings=True", "", "ssgd", {}, "pacing"),
    "groups_by_site": ("groups_by_site=True", "", "ssgd", {}, "knowledge"),
    "ordered_structure": ("ordered_structure='chain'", "", "ssgd", {}, "order"),
    "compression": ("compression=('dct',)", "compression=('top_k',)", "allreduce", {}, "unused"),
    "shape_dependence": ("shape_dependence='sizes'", "", "ssgd", {}, "payload"),
    "is_control": ("", "is_control=True", "ssgd", {}, "untuned"),
    "pools_data": ("", "pools_data=True", "ssgd", {}, "untuned"),
}  # fmt: skip
"""Declarations that cause and that avoid a kind of caveat, with a rival and further settings."""


def declare(path: Path, traits: str) -> dict:
    return make_entry(write_algorithm(path, SCRATCH.format(f"replace(PLAIN_SGD, {traits})")))


@pytest.mark.parametrize("trait", EFFECTS)
def test_each_trait_decides_a_caveat(trait, tmp_path):
    causing, avoiding, rival, sections, kind = EFFECTS[trait]
    assert kind in list_kinds(read([declare(tmp_path / "a.py", causing), rival], **sections))
    assert kind not in list_kinds(read([declare(tmp_path / "b.py", avoiding), rival], **sections))


def test_the_other_traits_refuse_or_change_a_run(tmp_path):
    estimated = {"updates_per_round", "updates_per_worker", "trains_while_waiting"}  # see test_work_estimate.py
    aligned = {"needs_bipartite_graph", "has_common_rounds"}  # see the tests of `fair` and of horizons in rounds
    others = {field.name for field in fields(Traits)} - EFFECTS.keys() - estimated - aligned
    assert others == {"warm_up", "rounds", "needs_lr_agreement"}
    assert "burn_in would be timed" in find_refusal(declare(tmp_path / "aa.py", "warm_up='burn_in'"))
    assert "depend on the data" in find_refusal(declare(tmp_path / "bb.py", "rounds='data_dependent'"))
    regular = declare(tmp_path / "c.py", "rounds='periodic', needs_lr_agreement=False")
    plain = declare(tmp_path / "d.py", "")["use"]
    runs = read([regular, plain], workload=TASK | {"lr_warm_up": 100}).runs
    assert [(spec.has_periodic_rounds, spec.agrees_on_lr) for spec in runs] == [(True, False), (False, True)]


def test_unknown_traits_get_notes_only_where_they_matter(tmp_path):
    entry = make_entry(write_algorithm(tmp_path / "a.py", SCRATCH.format("Traits()")))
    notes = [caveat for caveat in preview_caveats(read([entry, "adpsgd"]))["x"] if caveat.kind == "traits"]
    assert {(note.severity, note.subject) for note in notes} == {("note", ("mine",))}
    assert {note.action.split()[1] for note in notes} == {"weighting", "has_stale_updates", "graph", "shape_dependence"}
    caveats = preview_caveats(read([entry, "ssgd"], workload=TASK | {"partition": "iid"}))["x"]
    assert "traits" not in [caveat.kind for caveat in caveats]


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ("None", "returned None"),
        ("Traits(weighting='size')", 'use "equal" or "samples"'),
        ("Traits(compression='top_k')", "use a tuple of"),
        ("Traits(uses_rings='no')", "use True or False"),
        ("Traits(stale=True)", "raised TypeError.*stale"),
    ],
)
def test_invalid_traits_are_refused(value, message, tmp_path):
    with pytest.raises(UserError, match=rf"algorithms\[0\]: .*a\.py: Mine\.get_traits.*{message}"):
        read([write_algorithm(tmp_path / "a.py", SCRATCH.format(value))])


def test_an_override_inherits_no_trait_that_changes_a_run():
    class Talking(load_builtin("local")):
        def get_traits(self):
            return replace(super().get_traits(), rounds="periodic")

    traits = Talking(None).get_traits()
    assert (traits.is_control, traits.needs_lr_agreement, traits.rounds) == (False, True, "periodic")


def test_subclass_with_its_own_hyperparameters_and_constructor(tmp_path):
    source = """
from algorithms.diloco import DiLoCo
from testbed.api import NoHyper

class Mine(DiLoCo):
    Hyper = NoHyper

    def __init__(self, hyper):
        raise RuntimeError("only a run may call this")
"""
    traits = read([write_algorithm(tmp_path / "a.py", source)]).runs[0].algorithm.traits
    assert traits.uses_rings and traits.rounds is None


@pytest.mark.parametrize("name", ["fedavg", "nbsync", "adpsgd", "prague", "diloco"])
def test_earlier_copies_and_their_results_have_the_traits_of_the_original(name, tmp_path):
    source = render_modules("old", name, "Old")["old"].replace("def get_traits", "def unused")
    original, copy = read([name, write_algorithm(tmp_path / "old.py", source)]).runs
    stored = replace(copy, algorithm=replace(copy.algorithm, stored_traits=None), experiment="earlier")
    assert len({spec.algorithm.resolve_traits(spec.network) for spec in (original, copy, stored)}) == 1
    assert diff_specs(stored, copy) == []


def test_a_sweep_stores_the_traits_of_the_tuned_settings(tmp_path):
    subclass = write_forms(tmp_path / "code", "adpsgd")[2]
    fixed = {"use": "ssgd", "lr": 0.1, "sgd_momentum": 0}
    algorithms = [make_entry(subclass) | {"lr": 0.1, "sgd_momentum": 0}, fixed]
    tune = {"trials": 2, "space": {"mine": {"graph": ["complete"]}}}
    sweep = read(algorithms, tune=tune)
    search = sweep.first.searches["mine"]
    assert search.apply_traits(sweep.first.algorithms[0], {"graph": "complete"}).traits.graph == "complete"
    (before,) = (caveat for caveat in preview_caveats(sweep)["x"] if caveat.kind == "untuned")
    assert before.text.endswith("(SSGD)")  # the search has nothing to choose for it

    run(tmp_path, algorithms, tune=tune, matrix={"compute.step": ["40 ms"]})
    (directory,) = (path.parent for path in tmp_path.glob("x/*/mine"))
    results = load(directory)
    assert results.traits["mine"].graph == results.specs["mine", 1].algorithm.hyper["graph"]
    assert before in Comparison(results).caveats


def test_only_the_key_makes_an_entry_tuned_and_it_repeats_no_run(tmp_path):
    def find_warnings(*statements):
        entries = [{"use": "ssgd", "lr": 0.2}, {"use": "fedavg", "local_steps": 2}]
        entries = [entry | {"tuned": tuned} for entry, tuned in zip(entries, statements, strict=True)]
        run(tmp_path, entries)
        before = [caveat.text for caveat in preview_caveats(read(entries))["x"] if caveat.kind == "untuned"]
        after = [caveat.text for caveat in Comparison(load(tmp_path / "x")).caveats if caveat.kind == "untuned"]
        assert before == after
        return after

    assert find_warnings(False, False) == ["Hyperparameters are untuned"]
    stamps = {path: path.stat().st_mtime_ns for path in tmp_path.glob("x/*/seed=1/*")}
    assert find_warnings(True, True) == []
    assert find_warnings(True, False) == ["Hyperparameters are untuned (FedAvg)"]
    assert stamps and stamps == {path: path.stat().st_mtime_ns for path in stamps}
    with pytest.raises(UserError, match="tuned: expected true or false"):
        read([{"ssgd": {"tuned": "by hand"}}])
