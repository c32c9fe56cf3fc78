"""A dotted path changes one key of a network, whether that is written inline or in a file."""

import json
from dataclasses import replace

import pytest

from testbed.errors import UserError
from testbed.paths import NETWORKS
from testbed.record.spec_diff import diff_specs
from testbed.runner.loading import read_experiment
from testbed.spec.parsing.yaml_loader import read_yaml

WAN = {
    "name": "wan",
    "sites": {"oslo": {"hosts": ["server"]}, "lima": {"hosts": ["w1", "w2"], "lan": {"bandwidth": "1 Gbit/s"}}},
    "links": [{"between": ["oslo", "lima"], "bandwidth": "1 Gbit/s", "rtt": "200 ms"}],
    "events": [{"at": "1 s", "between": ["oslo", "lima"], "slowdown": 2}],
    "server": "server",
    "tcp": {"congestion": "cubic", "slow_start_after_idle": True, "buffer": "default"},
}


def read(directory, network, *settings, **sections):
    content = {
        "network": network,
        "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1},
        "compute": {"step": "10 ms"},
        "algorithms": ["allreduce"],
        "horizon": {"time": "5 s", "target": "90%"},
        "engine": "sim",
    }
    (directory / "x.yaml").write_text(json.dumps(content | sections))
    (directory / "wan.yaml").write_text(json.dumps(WAN))
    (directory / "nested.yaml").write_text(json.dumps({"network": WAN}))
    (directory / "chained.yaml").write_text("network: ./wan.yaml")
    return replace(read_experiment(directory / "x.yaml", settings=settings).runs[0], experiment="")


def iter_settings(path, value):
    if isinstance(value, dict):
        for key, item in value.items():
            yield from iter_settings(f"{path}.{key}", item)
    elif isinstance(value, list) and value and isinstance(value[0], dict):
        for index, item in enumerate(value):
            yield from iter_settings(f"{path}[{index}]", item)
    else:
        yield f"{path}={json.dumps(value)}"


@pytest.mark.parametrize("file", sorted(NETWORKS.glob("*.yaml")), ids=lambda file: file.stem)
def test_present_value_of_each_key_changes_nothing(tmp_path, file):
    content = read_yaml(file).value
    network = {"use": file.stem}
    if content.keys() & {"matrix", "topohub"} and "bandwidth" not in content:
        network["default_bandwidth"] = "1 Gbit/s"
    expected = read(tmp_path, network)
    for setting in iter_settings("network", content):
        assert read(tmp_path, network, setting) == expected, setting


@pytest.mark.parametrize("file", ["./wan.yaml", "./nested.yaml", "./chained.yaml"])
@pytest.mark.parametrize(
    "setting",
    [
        "tcp.streams=4",
        "tcp.buffer=null",
        "tcp={streams: 4}",
        "links[0].bandwidth=10 Mbit/s",
        "links[0].backward.bandwidth=5 Mbit/s",
        "sites.lima.lan.delay=1 ms",
        "events[0].slowdown=5",
        "bandwidth=10 Mbit/s",
    ],
)
def test_file_equals_inline_network(tmp_path, file, setting):
    assert (
        read(tmp_path, file, f"network.{setting}") == read(tmp_path, WAN, f"network.{setting}") != read(tmp_path, WAN)
    )


def test_matrix_keeps_the_other_keys_and_a_lost_key_is_named(tmp_path):
    matrix = {"network.tcp.streams": [4], "network.use": ["./wan.yaml"]}
    run = read(tmp_path, "star", matrix=matrix)
    assert run == read(tmp_path, WAN, "network.tcp.streams=4")
    replaced = read(tmp_path, {"use": "./wan.yaml", "tcp": {"streams": 4}})
    assert diff_specs(replaced, run)[0].startswith("network.tcp.buffer: unset -> ")


def test_rtt_replaces_the_delay_of_the_file(tmp_path):
    channel = read(tmp_path, "star", "network.links.rtt=80 ms").network.links[0].forward
    assert (channel.rate, channel.delay) == (100e6, 0.04)


def test_path_without_an_index_changes_every_link(tmp_path):
    assert read(tmp_path, "./wan.yaml", "network.links.loss=1%").network.links[0].backward.loss == 0.01


@pytest.mark.parametrize("path", ["links[1].loss", "events.loss", "tcp[0]", "traffic[0].loss", "tcp.loss"])
def test_path_that_the_file_lacks_is_refused(tmp_path, path):
    with pytest.raises(UserError, match=rf"--set: network\.{path[:3]}"):
        read(tmp_path, "./wan.yaml", f"network.{path}=1%")
