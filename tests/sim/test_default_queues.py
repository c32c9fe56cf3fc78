"""Default queues hold the bandwidth-delay product of the paths that cross them."""

from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

import testbed as tb
from testbed.network.default_queues import clear_outer_rtts, size_default_queues
from testbed.record.spec_diff import find_changes
from testbed.record.tables import read_rows
from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import parse_yaml
from testbed.tools.measure.temporary_run import run_in_temp_dir
from tests.support.exchange import make_pair


def expand(network: str, keys: str = "", algorithm: str = "allreduce"):
    text = f"""
network: {network}
workload: {{data: digits, model: softmax, batch_size: 8, lr: 0.1}}
compute: {{step: 1 ms}}
algorithms: [{algorithm}]
horizon: {{time: 10 s}}
{keys}
"""
    (run,) = read_document(parse_yaml(text, "queues.yaml"), Path("queues.yaml")).runs
    return run


def make_chain(first: str, second: str, middle: str = "[]", hosts: str = "[w1]", lan: str = "{}") -> str:
    sites = f"{{a: {{hosts: {hosts}, lan: {lan}}}, m: {{hosts: {middle}}}, b: {{hosts: [w2]}}}}"
    return f"{{sites: {sites}, links: [{{between: [a, m], {first}}}, {{between: [m, b], {second}}}]}}"


SHORT = "bandwidth: 80 Mbit/s, rtt: 10 ms"
FAR = "bandwidth: 1 Gbit/s, rtt: 190 ms"


@pytest.mark.parametrize(
    ("network", "queue"),
    [
        (make_chain(SHORT, FAR), 2_000_000),  # 10 MB/s for 0.2 s
        (make_chain(SHORT, "bandwidth: 80 Mbit/s, rtt: 10 ms"), 200_000),
        (make_chain(SHORT, FAR, middle="[w3]"), 2_000_000),
        (make_chain(SHORT, "bandwidth: 1 Gbit/s, rtt: 30 ms", middle="[w3]"), 100_000),  # four times its own RTT
        (make_chain(SHORT, "bandwidth: 8 Mbit/s, rtt: 190 ms", middle="[w3]"), 100_000),  # the long path cannot fill it
        (make_chain(SHORT, FAR, middle="[w3]", hosts="[w1, w4]", lan="{bandwidth: 50 Mbit/s}"), 2_000_000),
        (make_chain(SHORT + ", queue: 40 kB", FAR), 40_000),
        (make_pair(SHORT, lan="{rtt: 20 ms}"), 500_000),
        (make_pair(SHORT, lan="{rtt: 0.8 ms}"), 100_000),
    ],
)
def test_queue_of_a_link(network, queue):
    assert [channel.queue for channel in expand(network).network.links[0].ports.values()] == [queue, queue]


@pytest.mark.parametrize(
    ("lan", "wan", "queue"),
    [
        ("{bandwidth: 800 Mbit/s}", "10 Gbit/s", 20_000_000),  # 100 MB/s for 0.2 s
        ("{bandwidth: 800 Mbit/s}", "800 Mbit/s", 1_514_000),
        ("{bandwidth: 8 Mbit/s}", "10 Gbit/s", 1_514_000),
        ("{bandwidth: 800 Mbit/s, queue: 64 kB}", "10 Gbit/s", 64_000),
    ],
)
def test_queue_of_a_lan(lan, wan, queue):
    link = f"bandwidth: {wan}, rtt: 100 ms"
    assert expand(make_chain(link, link, lan=lan)).network.sites[0].port.queue == queue


def test_queue_follows_events_and_relaxations():
    network = make_chain(SHORT, FAR)
    slowed = expand(network[:-1] + ", events: [{at: 1 s, between: [a, m], bandwidth: 8 Mbit/s}]}")
    assert slowed.changes[0].link.channel("a").queue == 200_000
    longer = expand(network[:-1] + ", events: [{at: 1 s, duration: 2 s, between: [m, b], rtt: 390 ms}]}")
    queues = [(item.time, item.link.channel("a").queue) for item in longer.changes if item.link.a == "a"]
    assert queues == [(1, 4_000_000), (3, 2_000_000)]
    fast = make_chain("bandwidth: 10 Gbit/s, rtt: 10 ms", FAR, middle="[w3]")
    (change,) = expand(fast[:-1] + ", events: [{at: 1 s, between: [a, m], bandwidth: 8 Mbit/s}]}").changes
    assert change.link.channel("a").queue == 200_000
    assert expand(network, "relax: {latency: 2}").network.links[0].channel("a").queue == 1_000_000
    assert expand(network, "relax: {queues: 2}").network.links[0].channel("a").queue == 4_000_000


@pytest.mark.parametrize("name", ["aws4", "star", "ring", "three-servers", "two-racks"])
def test_networks_of_direct_paths_keep_their_queues(name):
    plain = clear_outer_rtts(tb.load_network(name).network)
    assert size_default_queues(plain) == plain


def test_default_queues_are_no_setting_of_a_stored_run():
    run = expand(make_chain(SHORT, FAR))
    stored = replace(run, network=clear_outer_rtts(run.network))
    assert stored != run and find_changes(stored, run) == []


def time_transfer(network: str, size: float, engine: str = "sim") -> float:
    """Return the seconds that w1 takes to send `size` bytes to w2."""
    run = expand(network.replace("{sites:", "{server: w2, sites:"), algorithm="ssgd")
    workload = replace(run.workload, payload=int(size))
    horizon = replace(run.horizon, time=100, evaluate_every=100, rounds=1)
    with run_in_temp_dir(replace(run, workload=workload, horizon=horizon, engine=engine)) as run_dir:
        (upload,) = (row for row in read_rows(run_dir.table_path("messages")) if row["source"] == "w1")
    return upload["arrived"] - upload["sent"]


@pytest.mark.parametrize("seed", range(8))
def test_splitting_a_link_keeps_the_time_of_a_bulk_transfer(seed):
    rng = Random(seed)
    rate, rtt = rng.choice([10, 50, 200]), rng.choice([20, 80, 200])
    part = rng.choice([0.02, 0.25, 0.5, 0.95])
    halves = [f"bandwidth: {rate} Mbit/s, rtt: {part * rtt} ms"]
    halves.insert(rng.randrange(2), f"bandwidth: {rate * rng.choice([1, 2, 10])} Mbit/s, rtt: {(1 - part) * rtt} ms")
    size = rate * 500_000

    whole = time_transfer(make_pair(f"bandwidth: {rate} Mbit/s, rtt: {rtt} ms"), size)
    assert time_transfer(make_chain(*halves), size) == pytest.approx(whole, rel=0.2)
