"""Tests for American spellings of keys, and for the names that only stored results have."""

import re
from dataclasses import make_dataclass
from itertools import product
from pathlib import Path

import pytest

from testbed.runner.loading import match_stored_axes
from testbed.spec.loader.matrix import expand_matrix
from testbed.spec.loader.sweep import Sweep, parse_sweep
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.yaml_loader import parse_yaml
from testbed.spec.sections.algorithms import validate_hparams
from testbed.spec.serialisation import serialise
from testbed.tools.studies.claim_schema import Claim
from tests.support.small_experiment import CATALOGUE

FILE = """\
workload:
  data: digits
  model: mlp
  batch_size: 16
  optimiser: adam
  lr: 0.1
compute:
  step: 40 ms
  stragglers: {slowdown: 2, on: 1 s, off: 1 s}
  changes: [{at: 1 s, worker: w1, slowdown: 3, duration: 4 s}]
algorithms: [ssgd]
horizon: {time: 60 s, evaluate_every: 2 s, target: 80%}
failures: {w2: {at: 9 s, duration: 5 s}}
network:
  preset: star
  workers: 2
  links: {bandwidth: 10 Mbit/s, delay: 1 ms, qdisc: red}
  lan: {bandwidth: 1 Gbit/s}
  slowdown: 5
  coordinates: {hub: [42, 12]}
  nat: {idle_timeout: 4 min}
  traffic: [{between: [w1, w2], bandwidth: 1 Mbit/s}]
  events:
    - {at: 1 s, site: site1, bandwidth: 3 Mbit/s, slowdown: 6, duration: 7 s}
    - {bursts: 9 s, duration: 2 s, loss: 1%}
    - {every: 5 s, slowdown: [2, 4]}
    - {day: 50 s, slowdown: 8}
"""
FORMER_KEYS = [
    ("rate", "bandwidth"), ("batch", "batch_size"), ("slow", "slowdown"), ("lasts", "duration"), ("last", "duration"),
    ("discipline", "qdisc"), ("places", "coordinates"), ("idle", "idle_timeout"),
]  # fmt: skip


def load(text: str) -> Sweep:
    return parse_sweep(parse_yaml(text, "x.yaml"), Path("x.yaml"), CATALOGUE)


def test_american_spelling_gives_the_same_run() -> None:
    (run,) = load(FILE.replace("optimiser", "optimizer")).runs
    assert run.workload.optimiser == "adam"
    assert [run] == load(FILE).runs


@pytest.mark.parametrize(("key", "axis"), list(product(("optimiser", "optimizer"), repeat=2)))
def test_matrix_overrides_either_spelling(key: str, axis: str) -> None:
    (run,) = load(FILE.replace("optimiser", key) + f"matrix: {{workload.{axis}: [adamw]}}").runs
    assert (run.experiment, run.workload.optimiser) == (f"x/{axis}=adamw", "adamw")


@pytest.mark.parametrize(
    ("line", "extra", "expected"),
    [
        ("optimizer: 0", "", "5: workload.optimizer: "),
        ("optimiser: sgd\n  optimizer: sgd", "", '6: workload.optimizer: duplicate key: "optimiser" and "optimizer"'),
        ("", "matrix: {workload.optimiser: [sgd], workload.optimizer: [sgd]}", '28: matrix["workload.optimizer"]: dup'),
    ],
)
def test_errors_use_the_spelling_of_the_file(line: str, extra: str, expected: str) -> None:
    with pytest.raises(SpecError, match=re.escape(f"x.yaml:{expected}")) as excinfo:
        load(FILE.replace("optimiser: adam", line) + extra)
    assert len(excinfo.value.diagnostics) == 1


@pytest.mark.parametrize(("former", "key"), FORMER_KEYS)
def test_former_key_gets_one_message_with_its_replacement(former: str, key: str) -> None:
    matches = list(re.finditer(rf"\b{key}:", FILE))
    assert matches
    for match in matches:
        with pytest.raises(SpecError) as excinfo:
            load(f"{FILE[: match.start()]}{former}:{FILE[match.end() :]}")
        (diagnostic,) = excinfo.value.diagnostics
        assert diagnostic.line == FILE.count("\n", 0, match.start()) + 1
        assert f'"{key}"' in diagnostic.message.partition("Choices")[0]


@pytest.mark.parametrize(
    ("axis", "key"),
    [
        ("network.links.rate: [5 Mbit/s]", "bandwidth"),
        ("workload.batch: [8]", "batch_size"),
        ("'network.events[0].lasts': [3 s]", "duration"),
    ],
)
def test_former_key_in_a_matrix_gets_its_replacement(axis: str, key: str) -> None:
    with pytest.raises(SpecError, match=f'x.yaml:28: .* did you mean "{key}"'):
        load(FILE + f"matrix: {{{axis}}}")


def test_stored_spec_has_the_keys_of_format_2() -> None:
    stored = serialise(load(FILE).runs[0])
    assert stored["workload"]["batch"] == 16
    assert stored["compute"]["stragglers"] == {"slow": 2, "on": 1, "off": 1}
    assert stored["compute"]["changes"] == [{"at": 1, "rank": 0, "slow": 3, "lasts": 4}]
    channel = stored["network"]["links"][0]["forward"]
    assert (channel["rate"], channel["discipline"]) == (2e6, "red")
    assert stored["events"][0]["numbers"] == {"at": 1, "lasts": 7, "slow": 6, "rate": 3e6}
    assert stored["events"][1]["numbers"]["last"] == 2


def test_sweep_continues_in_directories_named_after_former_keys(tmp_path: Path) -> None:
    sweep = load(FILE + "matrix: {network.links.bandwidth: [5 Mbit/s], workload.batch_size: [8]}")
    assert match_stored_axes(sweep, tmp_path).first.name == "x/bandwidth=5-Mbit-s,batch_size=8"
    (tmp_path / "x" / "rate=5-Mbit-s,batch=8").mkdir(parents=True)
    assert match_stored_axes(sweep, tmp_path).first.name == "x/rate=5-Mbit-s,batch=8"


def test_hyperparameters_are_not_aliased() -> None:
    document = parse_yaml("algorithms: [{optimiser: 1}]\nmatrix: {'algorithms[0].optimizer': [2]}", "x")
    (cell,) = expand_matrix(document)
    hyper = make_dataclass("Hyper", [("optimiser", int), ("optimizer", int)])
    assert validate_hparams(hyper, cell.document.value["algorithms"][0]) == {"optimiser": 1, "optimizer": 2}


def test_claim_selects_a_stored_axis() -> None:
    claim = Claim.model_construct(where={"bandwidth": "low"})
    assert claim.matches({"rate": "low"}) and claim.matches({"bandwidth": "low"})
    assert not claim.matches({"rate": "high"})
