"""Tests for alternative spellings of YAML keys."""

import re
from dataclasses import make_dataclass
from itertools import product
from pathlib import Path

import pytest

import testbed as tb
from testbed.spec.loader.matrix import expand_matrix
from testbed.spec.loader.sweep import parse_sweep
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.yaml_loader import parse_yaml
from testbed.spec.run import RunSpec
from testbed.spec.sections.algorithms import validate_hparams
from testbed.tools.studies.claim_schema import Claim
from tests.support.small_experiment import CATALOGUE

BASE = """\
workload:
  data: digits
  model: mlp
  batch: 16
  optimiser: adam
  lr: 0.1
compute: {step: 40 ms}
algorithms: [ssgd]
horizon: {time: 60 s, evaluate_every: 2 s, target: 80%}
"""
STAR = f"""{BASE}network:
  preset: star
  workers: 2
  links: {{rate: 10 Mbit/s, delay: 1 ms, up: {{rate: 2 Mbit/s}}}}
  lan: {{rate: 1 Gbit/s}}
  events: [{{at: 1 s, site: site1, rate: 3 Mbit/s}}]
  traffic: [{{between: [w1, w2], rate: 4 Mbit/s}}]
"""


def respell(text: str) -> str:
    return text.replace("rate:", "bandwidth:").replace("batch:", "batch_size:").replace("optimiser:", "optimizer:")


def load_runs(text: str, root: Path = Path()) -> list[RunSpec]:
    return parse_sweep(parse_yaml(text, "x.yaml"), root / "x.yaml", CATALOGUE).runs


def test_aliases_give_identical_run_spec() -> None:
    (run,) = load_runs(respell(STAR))
    assert [run] == load_runs(STAR)
    assert (run.workload.batch, run.workload.optimiser) == (16, "adam")
    assert (run.events[0].numbers["rate"], run.traffic[0].rate) == (3e6, 4e6)
    document = tb.Experiment("x", **parse_yaml(respell(STAR), "x").value).document()
    assert parse_sweep(document, Path("x"), CATALOGUE).runs == [run]


@pytest.mark.parametrize(
    ("matrix", "name"),
    [
        ("{network.links.rate: [5 Mbit/s], workload.batch: [8]}", "rate=5-Mbit-s,batch=8"),
        ("{bandwidth: {low: {network.links.rate: 5 Mbit/s, workload.batch: 8}}}", "bandwidth=low"),
    ],
)
def test_matrix_overrides_either_spelling(matrix: str, name: str) -> None:
    respelt = name.replace("rate=", "bandwidth=").replace("batch=", "batch_size=")
    for base, (axes, directory) in product((STAR, respell(STAR)), ((matrix, name), (respell(matrix), respelt))):
        (run,) = load_runs(f"{base}matrix: {axes}")
        assert (run.experiment, run.workload.batch) == (f"x/{directory}", 8)
        assert {run.network.links[0].forward.rate, run.network.links[0].backward.rate} == {2e6, 5e6}


def test_use_overrides_either_spelling(tmp_path: Path) -> None:
    for base, override in product(("rate", "bandwidth"), repeat=2):
        (tmp_path / "net.yaml").write_text(f"topohub: topozoo/Abilene\n{base}: 1 Gbit/s")
        (run,) = load_runs(f"{BASE}network: {{use: ./net.yaml, {override}: 7 Mbit/s}}", tmp_path)
        assert {link.forward.rate for link in run.network.links} == {7e6}


@pytest.mark.parametrize(
    ("size", "extra", "expected"),
    [
        ("batch: 0", "", "4: workload.batch: must be at least 1"),
        ("batch_size: 0", "", "4: workload.batch_size: must be at least 1"),
        ("batch_size:", "", '4: workload.batch_size: missing value; use e.g. "batch_size: 32"'),
        ("batchsize: 1", "", '4: workload.batchsize: "batchsize" is not a known key; did you mean "batch_size"?'),
        ("", "", "1: workload.batch_size: missing required key"),
        ("batch: 1\n  batch_size: 1", "", '5: workload.batch_size: duplicate key: "batch" and "batch_size" are'),
        ("batch: 1\n  batch_size: 1", "matrix: {workload.batch: [2]}", "5: workload.batch_size: duplicate key"),
        ("batch: 1", "matrix: {workload.batch_size: [0]}", "17: workload.batch_size: must be at least 1"),
        ("", "matrix: {workload.batch: [1], workload.batch_size: [2]}", '17: matrix["workload.batch_size"]: duplicate'),
        ("batch: 1", "batch_size: 1", '17: batch_size: belongs in "workload"'),
    ],
)
def test_errors_use_original_spelling_and_line(size: str, extra: str, expected: str) -> None:
    with pytest.raises(SpecError, match=re.escape(f"x.yaml:{expected}")) as excinfo:
        load_runs(STAR.replace("batch: 16", size) + extra)
    assert len(excinfo.value.diagnostics) == 1


def test_hyperparameters_are_not_aliased() -> None:
    (cell,) = expand_matrix(parse_yaml("algorithms: [{rate: 1}]\nmatrix: {'algorithms[0].bandwidth': [2]}", "x"))
    hyper = make_dataclass("Hyper", [("rate", int), ("bandwidth", int)])
    assert validate_hparams(hyper, cell.document.value["algorithms"][0]) == {"rate": 1, "bandwidth": 2}
    assert cell.name == "bandwidth=2"


def test_claim_selects_cell_by_alias() -> None:
    claim = Claim.model_construct(where={"bandwidth": "low"})
    assert claim.matches({"rate": "low"}) and claim.matches({"bandwidth": "low"})
    assert not claim.matches({"rate": "high"})
    assert not Claim.model_construct(where={"bandwidth": "low", "rate": "low"}).matches({"rate": "low"})


@pytest.mark.parametrize(("event", "key"), [("at: 1 s, site: site1", "lasts"), ("bursts: 9 s", "last")])
def test_duration_alias(event: str, key: str) -> None:
    for base, axis in product((key, "duration"), repeat=2):
        text = STAR.replace("at: 1 s, site: site1, rate: 3 Mbit/s", f"{event}, loss: 1%, {base}: 2 s")
        assert load_runs(text)[0].events[0].numbers[key] == 2
        assert load_runs(f"{text}matrix: {{'network.events[0].{axis}': [3 s]}}")[0].events[0].numbers[key] == 3


def test_slowdown_alias_does_not_affect_compute_slowdown() -> None:
    text = STAR.replace("40 ms}", "40 ms, stragglers: {slow: 2, on: 1 s, off: 1 s}}")
    (run,) = load_runs(text + "matrix: {compute.stragglers.slowdown: [5], compute.slowdown: [3]}")
    assert run.compute.stragglers is not None
    assert run.experiment == "x/compute.stragglers.slowdown=5,compute.slowdown=3"
    assert (run.compute.stragglers.slowdown, run.compute.slowdown) == (5, (3, 3))


def test_qdisc_alias() -> None:
    (run,) = load_runs(STAR + "matrix: {network.links.qdisc: [red]}")
    assert (run.experiment, run.network.links[0].forward.qdisc) == ("x/qdisc=red", "red")


@pytest.mark.parametrize("key", ["places", "coordinates"])
def test_coordinate_errors_use_original_spelling(key: str) -> None:
    with pytest.raises(SpecError, match=f"x.yaml:17: network.{key}.rome: "):
        load_runs(f"{STAR}  {key}: {{rome: [42, 12]}}")
