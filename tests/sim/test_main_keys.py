"""Each key of the README's example and of the default experiment changes what a command stores or answers."""

import re
from pathlib import Path

import pytest
import yaml

import testbed as tb
from tests.support.edited_project import Project

ROOT = Path(__file__).parents[2]
BASE = """
network:
  sites: {oslo: {hosts: [server, w1, w2]}, lima: {hosts: [w3, w4]}}
  links: [{between: [oslo, lima], bandwidth: 2 Mbit/s, rtt: 40 ms}]
  server: server
algorithms: [fedavg]
horizon: {time: 3 s, evaluate_every: 0.2 s, target: 40%}
"""
EVENT = "network.events=[{every: 1 s, slowdown: [2, 5]}]"
SETTINGS = {
    "network.use": ["network=aws4"],
    "network.sites": ["network.sites.lima.hosts=[w3]"],
    "network.server": ["network.server=w4"],
    "network.links": ["network.links[0].bandwidth=1 Mbit/s", "network.links[0].rtt=80 ms"],
    "network.events": [EVENT, "network.events[0].every=0.5 s", "network.events[0].slowdown=[6, 9]"],
    "workload.data": ["workload.data=fashion-mnist-small"],
    "workload.model": ["workload.model=mlp"],
    "workload.batch_size": ["workload.batch_size=8"],
    "workload.lr": ["workload.lr=0.2"],
    "workload.partition": ["workload.partition={dirichlet: 0.5}", "workload.partition.dirichlet=5"],
    "compute.step": ["compute.step=40 ms"],
    "compute.slowdown": ["compute.slowdown=[1, 1, 2, 1]"],
    "compute.jitter": ["compute.jitter={lognormal: 0.1}"],
    "algorithms.lr": ["algorithms.fedavg.lr=0.2"],
    "algorithms.sgd_momentum": ["algorithms.fedavg.sgd_momentum=0.5"],
    "algorithms.local_steps": ["algorithms.fedavg.local_steps=3"],
    "algorithms.graph": ["algorithms=[netmax]", "algorithms.netmax.graph=bipartite"],
    "algorithms.period": ["algorithms=[netmax]", EVENT, "horizon.time=10 s", "algorithms.netmax.period=0.5"],
    "algorithms.max_seeds": ["algorithms=[fedavg, local]", "seeds=1..2", "algorithms.local.max_seeds=1"],
    "algorithms.tuned": ["algorithms=[fedavg, ssgd]", "algorithms=[fedavg: {tuned: true}, ssgd: {tuned: true}]"],
    "seeds": ["seeds=[2]"],
    "fair": ["algorithms=[nbsync]", "fair=false"],
    "horizon.time": ["horizon.time=2 s"],
    "horizon.evaluate_every": ["horizon.evaluate_every=1.5 s"],
    "horizon.evaluation": ["workload.data=fashion-mnist-small", "horizon.evaluation=adaptive"],
    "horizon.score": ["algorithms=[nbsync]", "horizon.score=consensus"],
    "horizon.until_target": ["horizon.until_target=true"],
    "horizon.target": ["horizon.until_target=true", "horizon.target=99%"],
    "horizon.sustain": ["horizon.until_target=true", "horizon.sustain=2"],
}
"""Settings that are added one by one. Each must have an effect."""
TESTED_IN_GUESTS = {"engine", "workers.container"}


@pytest.fixture(scope="module")
def observe(tmp_path_factory):
    project = Project(tmp_path_factory.mktemp("keys"), **yaml.safe_load(BASE))
    seen = {}

    def run(*settings):
        if settings not in seen:
            comparison = project.run(*settings, results=f"results{len(seen)}")
            scores = tb.Results(comparison).metrics[["time", "loss"]].to_csv()
            seen[settings] = scores, {caveat.kind for caveat in comparison.sweep.caveats}
        return seen[settings]

    return run


def iter_keys(content):
    for section, value in content.items():
        if section == "algorithms":
            entries = (entry for entry in value if isinstance(entry, dict))
            yield from (f"algorithms.{key}" for entry in entries for keys in entry.values() for key in keys)
        elif isinstance(value, dict):
            yield from (f"{section}.{key}" for key in value)
        else:
            yield section


def test_every_key_is_listed():
    examples = re.findall(r"```yaml\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)
    for text in (*examples, (ROOT / "experiments/default.yaml").read_text()):
        assert set(iter_keys(yaml.safe_load(text))) <= SETTINGS.keys() | TESTED_IN_GUESTS


@pytest.mark.parametrize("key", SETTINGS)
def test_key_takes_effect(observe, key):
    settings = SETTINGS[key]
    for count, setting in enumerate(settings):
        assert observe(*settings[:count]) != observe(*settings[:count], setting), setting
