"""Every key of an experiment either changes a run or is reported as ineffective."""

import html
import logging
from functools import cache, partial
from pathlib import Path

import pytest

from testbed.analysis.report.build import write_report, write_sweep_report
from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.runner.loading import read_document
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.runner.validation.settings_checks import update_caveats, warn_about_ignored_settings
from testbed.spec.loader.experiment import Experiment
from testbed.spec.network.tcp import TcpSection
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.sections.compute import ComputeSection
from testbed.spec.sections.execution import SimSection
from testbed.spec.sections.horizon import HorizonSection
from testbed.spec.sections.workload import WorkloadSection
from testbed.workload.objective import Objective
from tests.regression.cases import merge
from tests.support.result_factory import FakeRun

pytestmark = pytest.mark.exhaustive

BASE = {
    "engine": "sim",
    "network": {"preset": "two-racks", "workers": 4, "link": {"bandwidth": "50 Mbit/s", "rtt": "10 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1, "payload": "300 kB"},
    "compute": {"step": "50 ms"},
    "algorithms": [{"fedavg": {"local_steps": 5}}],
    "horizon": {"time": "2 s", "evaluate_every": "0.1 s", "target": "99%"},
}
SECTIONS = {
    "": Experiment, "workload.": WorkloadSection, "compute.": ComputeSection, "horizon.": HorizonSection,
    "network.tcp.": TcpSection, "sim.": SimSection,
}  # fmt: skip
EFFECTIVE = {
    "algorithms": ["ssgd"], "seeds": [2], "failures": {"w1": "0.5 s"}, "workload.weighting": "equal",
    "workload.model": "mlp", "workload.batch_size": 4, "workload.lr": 0.2, "workload.lr_drops": {"320": 0.1},
    "workload.lr_warm_up": 500, "workload.lr_cosine": 500, "workload.optimiser": "adam", "workload.momentum": 0.5,
    "workload.optimiser_options": {"maximize": True},
    "workload.betas": [0.5, 0.9], "workload.weight_decay": 0.1, "workload.clip": 0.01,
    "workload.partition": {"dirichlet": 0.3}, "workload.partition_by": "site", "workload.payload": "400 kB",
    "workload.scale": 0.5, "workload.flip_labels": 1, "compute.step": "40 ms", "compute.slowdown": 2,
    "compute.jitter": {"lognormal": 0.2}, "compute.stragglers": {"slowdown": 3, "on": "1 s", "off": "0.1 s"},
    "compute.changes": [{"at": "0.2 s", "worker": "w1", "slowdown": 3}], "compute.compression": "1 MB/s",
    "compute.aggregation": "10 MB/s", "horizon.time": "1 s", "horizon.evaluate_every": "1 s", "horizon.rounds": 1,
    "horizon.samples": 100, "network.tcp.congestion": "bbr", "network.tcp.slow_start_after_idle": False,
    "network.tcp.buffer": "32 kB", "network.tcp.streams": 2, "network.tcp.ring_pacing": True, "sim.slow_start": False,
    "sim.model": "flow", "relax": {"bandwidth": 2}, "heartbeats": True, "horizon.epochs": 0.1,
}  # fmt: skip
"""A value of each key that changes the messages or the models."""
CONTEXTS = {
    "heartbeats": {"failure_timeout": "0.2 s"},
    "workload.weighting": {"workload": {"partition": {"quantity": 1.0}}},
    "workload.betas": {"workload": {"optimiser": "adam"}},
    "workload.partition_by": {"workload": {"partition": {"dirichlet": 0.3}}},
    "compute.compression": {"algorithms": ["powersgd"]},
    "network.tcp.ring_pacing": {"algorithms": ["allreduce"], "workload": {"payload": "2 MB"}},
}
"""What a key needs in order to have an effect."""
TESTED_ELSEWHERE = {
    "name", "network", "workload", "compute", "energy", "tune", "horizon", "failure_timeout", "programs", "engine",
    "sim", "fidelity", "torch", "workers", "workload.loss", "workload.ignore_index", "workload.metrics",
    "workload.training_step",
    "workload.normalise", "workload.checkpoint", "workload.save_model", "workload.task", "workload.positive_class",
    "workload.parameters", "workload.precision", "prices", "total_steps", "fair",
    "workload.data", "compute.flops", "horizon.target", "horizon.until_target", "horizon.score", "horizon.sustain",
    "horizon.evaluation", "compute.device", "compute.utilisation", "compute.devices", "compute.interconnect",
    "compute.tokens_per_step",
}  # fmt: skip
"""Sections, and keys that concern evaluation, other data or another engine."""


def nest(key: str, value: object) -> dict:
    first, _, rest = key.partition(".")
    return {first: nest(rest, value) if rest else value}


def read(*changes: dict):
    content = BASE
    for change in changes:
        content = merge(content, change)
    return read_document(Document("x.yaml", content), Path("x.yaml"))


def observe(*changes: dict) -> list:
    run, snapshots = read(*changes).runs[0], []
    result = simulate(run, partial(make_algorithm, run.algorithm), Objective.from_run(run), snapshots.append)
    return [list(result.rows["messages"]), [snapshot.model.tobytes() for snapshot in snapshots]]


observe_base = cache(observe)


def list_warnings(caplog: pytest.LogCaptureFixture, *changes: dict) -> list[str]:
    caplog.clear()
    with caplog.at_level(logging.WARNING):
        warn_about_ignored_settings(read(*changes))
    return caplog.messages


def test_every_key_is_listed():
    """Add a new key to `EFFECTIVE`, and to `INEFFECTIVE` if another setting can disable it."""
    keys = {prefix + name for prefix, section in SECTIONS.items() for name in section.model_fields}
    assert keys == EFFECTIVE.keys() | TESTED_ELSEWHERE


@pytest.mark.parametrize("key", EFFECTIVE)
def test_key_takes_effect_without_a_warning(key, caplog):
    context, change = CONTEXTS.get(key, {}), nest(key, EFFECTIVE[key])
    assert observe(context, change) != (observe(context) if context else observe_base())
    assert list_warnings(caplog, context, change) == []


OWN_RATES = {"algorithms": [{"fedavg": {"lr": 0.1, "sgd_momentum": 0.5}}]}
PROGRAM = {"engine": "virtual", "algorithms": None, "programs": ["true"]}
DETOUR = {
    "preset": None, "workers": None, "link": None, "server": "ps", "routes": "least-delay",
    "sites": {"a": {"hosts": ["ps", "w1"]}, "b": {"hosts": ["w2"]}, "c": {"hosts": ["w3"]}},
    "links": [
        {"between": pair, "bandwidth": "10 Mbit/s", "rtt": f"{rtt} ms"}
        for pair, rtt in ((["a", "b"], 1), (["a", "c"], 1), (["b", "c"], 50))
    ],
}  # fmt: skip
INEFFECTIVE = [
    (OWN_RATES | {"matrix": {"workload.lr": [0.01, 0.1]}}, "workload.lr does not affect algorithms with their own lr"),
    (OWN_RATES | {"matrix": {"workload.momentum": [0, 0.9]}}, "with their own sgd_momentum (fedavg)"),
    (OWN_RATES | {"workload": {"momentum": 0.9}}, "workload.momentum has no effect"),
    ({"tune": {"lr": [0.1, 0.2]}, "matrix": {"workload.lr": [0.01, 0.1]}}, "tune.lr chooses the rates"),
    ({"matrix": {"compute.step": {"a": "1 s", "b": "1000 ms"}}}, "axis step has no effect"),
    ({"network": {"events": [{"at": "2 s", "slowdown": 2, "site": "rack-a"}]}}, "network.events: a change at 2 s"),
    ({"network": DETOUR | {"events": [{"at": "1 s", "slowdown": 2, "between": ["b", "c"]}]}}, "that no route uses"),
    ({"compute": {"changes": [{"at": "3 s", "worker": "w1", "slowdown": 3}]}}, "compute.changes: a change at 3 s"),
    ({"workload": {"lr_drops": {"100": 0.1}}}, "lowers the rate within 4 steps"),
    ({"workload": {"lr_drops": {"900": 0.1}}, "horizon": {"samples": 100}}, "the drop at 900 samples"),
    ({"compute": {"compression": "1 MB/s"}}, "compute.compression has no effect"),
    ({"compute": {"compression": {"dct": "1 MB/s"}}, "algorithms": ["dgc"]}, "compute.compression has no effect"),
    ({"network": {"tcp": {"ring_pacing": True}}}, "ring_pacing has no effect"),
    ({"compute": {"interconnect": "25 GB/s"}}, "interconnect applies only to timing-only programs"),
    ({"fidelity": {"flows": 1}}, "fidelity is ignored"),
    (PROGRAM | {"horizon": {"until_target": True}}, "horizon.until_target does not stop programs"),
    (PROGRAM | {"network": {"tcp": {"streams": 2}}}, "streams does not apply to programs"),
    (PROGRAM | {"compute": {"aggregation": "1 GB/s"}}, "aggregation does not apply to programs"),
]


@pytest.mark.parametrize(("change", "message"), INEFFECTIVE, ids=[message for _, message in INEFFECTIVE])
def test_ineffective_key_warns(change, message, caplog):
    (warning,) = list_warnings(caplog, change)
    assert message in warning


@pytest.mark.parametrize(("change", "message"), INEFFECTIVE, ids=[message for _, message in INEFFECTIVE])
def test_warning_is_reported_once_without_the_file(change, message, tmp_path, monkeypatch):
    sweep = read(change)
    for run in sweep.runs:
        monkeypatch.setattr("tests.support.result_factory.make_run_spec", lambda *_, spec=run: spec)
        FakeRun(run.algorithm.label, run.seed, [(1.0, 0.5)], experiment=run.experiment).write(tmp_path)
    update_caveats(sweep, tmp_path)

    stored = compare_directory(tmp_path / sweep.name)
    comparisons = [comparison for _, comparison in stored.comparisons]
    for comparison in comparisons:
        assert [caveat.severity for caveat in comparison.caveats if message in str(caveat)] == ["warning"]
    page = tmp_path / "report.html"
    if sweep.has_matrix:
        write_sweep_report(stored.sweep, comparisons, page)
    else:
        write_report(comparisons[0], page)
    assert html.unescape(page.read_text()).count(message) == 1
