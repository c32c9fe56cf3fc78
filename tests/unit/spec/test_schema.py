"""Tests of the JSON Schema: it accepts every valid file, and rejects common mistakes."""

import json
import re
from pathlib import Path
from typing import Any

import pytest
from jsonschema import Draft7Validator

from testbed.commands.templates.generate import TemplateError, copy_experiment, write_schema
from testbed.node.algorithm_info import describe_algorithms
from testbed.spec.loader.experiment import Experiment
from testbed.spec.loader.matrix import expand_matrix
from testbed.spec.loader.overrides import apply_overrides
from testbed.spec.parsing.yaml_loader import parse_yaml, read_yaml
from tests.support.manual import PAGES, iter_blocks
from tests.support.orphans import ROOT

pytestmark = pytest.mark.slow

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
horizon: {time: 2 s, evaluate_every: 1 s, target: 80%}
"""


@pytest.fixture(scope="module")
def template(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return copy_experiment(tmp_path_factory.mktemp("schema") / "new" / "first.yaml", "quickstart")[0]


@pytest.fixture(scope="module")
def schema(template: Path) -> Any:
    """The schema as an editor finds it."""
    match = re.match(r"# yaml-language-server: \$schema=(\S+)\n", template.read_text())
    assert match
    return json.loads((template.parent / match[1]).read_text())


def list_errors(schema: Any, value: Any) -> list[str]:
    return [f"{error.json_path}: {error.message[:200]}" for error in Draft7Validator(schema).iter_errors(value)]


def select_network(schema: Any) -> Any:
    return {"$ref": "#/definitions/network", "definitions": schema["definitions"]}


def test_accepts_every_file_of_the_repository(schema: Any) -> None:
    Draft7Validator.check_schema(schema)
    paths = [*(ROOT / "experiments").rglob("*.yaml"), ROOT / "testbed/commands/templates/experiment.yaml"]
    documents = [read_yaml(path) for path in paths]
    experiments = [item for item in documents if item.value.keys() & {"algorithms", "programs", "network"}]
    assert len(experiments) > 50
    for document in experiments:
        assert not list_errors(schema, document.value), document.file
        for cell in expand_matrix(document)[::7]:
            assert not list_errors(schema, cell.document.value), (document.file, cell.name)
    for path in (ROOT / "topologies").glob("*.yaml"):
        assert not list_errors(select_network(schema), read_yaml(path).value), path


def test_accepts_the_examples_of_the_manual(schema: Any) -> None:
    defaults = parse_yaml(EXPERIMENT, "x").value
    for block in (block for page in PAGES for block in iter_blocks(page) if block.language == "yaml"):
        for text in block.text.splitlines() if block.directive == "one per line" else [block.text]:
            keys = parse_yaml(text, "x").value
            if isinstance(keys.get("matrix"), dict) or keys.keys() & Experiment.model_fields.keys() - {
                "workers",
                "name",
            }:
                assert not list_errors(schema, defaults | keys), block
            elif "device" not in keys:
                assert not list_errors(select_network(schema), keys), block


def test_accepts_its_examples_and_every_default(schema: Any) -> None:
    for name, definition in {"": schema, **schema["definitions"]}.items():
        for key, field in definition.get("properties", {}).items():
            for example in field.get("examples", ()):
                assert not list_errors({**field, "definitions": schema["definitions"]}, example), (name, key)
    entries = [{info.name: {item.name: item.default for item in info.hparams}} for info in describe_algorithms([])]
    assert not list_errors(schema, parse_yaml(EXPERIMENT, "x").value | {"algorithms": entries})


@pytest.mark.parametrize(
    ("setting", "valid", "invalid"),
    [
        ("network.links.bandwidth", "100mbit", "100"),
        ("network.links.rtt", "1,5 s", "20 MB"),
        ("network.links", "[{bandwidth: 1 Gbps, delay: 1 ms}]", "[{bandwidth: 1 Gbps, latency: 1 ms}]"),
        ("network.preset", "star", "stars"),
        ("network", "{use: aws13, bandwidth: 1 Gbit/s}", "{use: aws13, clients: 3}"),
        ("network.events", "[{at: 1 s, slowdown: 2}]", "[{at: 1 s, slower: 2}]"),
        ("workload.lr", "1", "0"),
        ("workload.model", "./custom.py:net", "mpl"),
        ("workload.partition", "{dirichlet: 0.1}", "{dirichlet: much}"),
        ("horizon.target", "0.8", "80"),
        ("horizon", "{time: 1 h, evaluate_every: 1 s, target: {loss: 1}}", "{time: 1 h, taget: 80%}"),
        ("horizon", "{time: 1 h}", "{time: 1 h, target: []}"),
        ("algorithms", "[AD-PSGD, ./idea.py, {./idea.py: {x: 1}}, {ssgd: }]", "[fedavgg]"),
        ("algorithms", "[{fedavg: {local_steps: 5, timeout: 2 s, lr: 1}}]", "[{fedavg: {local_step: 5}}]"),
        ("algorithms", "[{use: FedAvg, label: b, local_steps: 1}]", "[{use: FedAvg, local_steps: -1}]"),
        ("failures", "{w1: 1 s, w2: [{mttf: 9 s}]}", "{w1: {when: 1 s}}"),
        ("tune", "{trials: 4, lr: {min: 0.1, max: 1}}", "{trails: 4}"),
        ("compute", "{step: measured}", "null"),
    ],
)
def test_rejects_mistakes(schema: Any, setting: str, valid: str, invalid: str) -> None:
    good, bad = (apply_overrides(parse_yaml(EXPERIMENT, "x"), [f"{setting}={text}"]).value for text in (valid, invalid))
    assert not list_errors(schema, good)
    assert list_errors(schema, bad)


def test_labels_extensions(schema: Any) -> None:
    properties = schema["definitions"]["fedavg"]["properties"]
    assert not properties["local_steps"]["description"].startswith("Extension")
    assert properties["aggregator"]["description"].startswith("Extension")


def test_replaces_only_a_schema(template: Path) -> None:
    text = template.read_text()
    with pytest.raises(TemplateError, match="already exists and is not the schema"):
        write_schema(template)
    assert template.read_text() == text
