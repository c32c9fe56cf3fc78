"""Every event and flow is met by traffic or named, and every link is on a route or named.

The evidence is the counters of the ports. The control sends nothing, so its counters hold only the cross traffic.
"""

import os
import random
from functools import partial
from itertools import combinations, pairwise
from pathlib import Path

import networkx as nx
import pandas as pd
import pytest

import testbed as tb
from testbed.analysis.checks.disturbances import check_disturbances
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.validity.disturbances import find_unmet
from testbed.analysis.text.events import name_event, name_flow
from testbed.analysis.text.sweep import format_sweep_rows
from testbed.engines.preflight import require_engines
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.runner.executor import LocalExecutor
from testbed.runner.loading import read_document
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.spec.loader.network_checks import check_networks
from testbed.spec.parsing.yaml_loader import Document
from tests.support.cli import call_without_report
from tests.support.timeout import TIMEOUT

HORIZON = 4.0
PAYLOAD = 60_000
ALL_PAIRS = {"use": "dpsgd", "label": "all-pairs", "graph": "complete"}
ALGORITHMS = ["ssgd", {"fedavg": {"local_steps": 20}}, "allreduce", "adpsgd", "nbsync", {"fedavg": {"local_steps": 3}}]
NUM_CASES = int(os.environ.get("GENERATED_NETWORKS", "12"))


def generate_event(rng: random.Random, pairs: list[tuple[str, str]]) -> dict:
    place = {"between": list(rng.choice(pairs))} if rng.random() < 0.85 else {"site": rng.choice(pairs)[0]}
    moment = {"at": f"{rng.uniform(0, 1.1 * HORIZON):.3f} s"}
    if rng.random() < 0.6:
        moment["duration"] = f"{rng.uniform(0.05, 1):.3f} s"
    changes = [{"slowdown": 5}, {"bandwidth": "2 Mbit/s"}, {"rtt": "150 ms"}, {"loss": "1%"}, {"cut": True}]
    recurring = [{"every": "1 s", "slowdown": [2, 5]}, {"bursts": "2 s", "duration": "0.2 s", "loss": "1%"}]
    return place | rng.choice([*(moment | change for change in changes), *recurring])


def generate_experiment(seed: int) -> dict:
    rng = random.Random(seed)
    names = list("abcde")[: rng.randint(3, 5)]
    sites = {name: {"hosts": [f"w{rank}"]} for rank, name in enumerate(names, 1)}
    sites["a"]["hosts"].insert(0, "server")
    if rng.random() < 0.4:
        sites["x"] = {}
    order = list(sites)
    tree = [(rng.choice(order[:index]), order[index]) for index in range(1, len(order))]
    pairs = [pair for pair in combinations(order, 2) if pair in tree or rng.random() < 0.6]
    rtts = rng.sample([2**power + 1000 for power in range(1, 17)], len(pairs))  # no two paths tie
    links = [
        {"between": list(pair), "bandwidth": f"{rng.choice([10, 20, 50])} Mbit/s", "rtt": f"{rtt} us"}
        for pair, rtt in zip(pairs, rtts, strict=True)
    ]
    workers = [f"w{rank}" for rank in range(1, len(names) + 1)]
    network = {
        "sites": sites,
        "links": links,
        "server": "server",
        "events": [generate_event(rng, pairs) for _ in range(rng.randint(1, 3))],
        "traffic": [{"between": rng.sample(workers, 2), "bandwidth": "20 kbit/s"} for _ in range(rng.randint(0, 2))],
    }
    network["routes"] = rng.choice(["least-delay", "least-delay", "fewest-links", "least-delay"])
    return {
        "network": network,
        "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.2, "payload": f"{PAYLOAD} B"},
        "compute": {"step": "50 ms"},
        "algorithms": [ALGORITHMS[seed % len(ALGORITHMS)], ALL_PAIRS, "local"],
        "horizon": {"time": f"{HORIZON} s", "evaluate_every": "0.1 s", "target": rng.choice(["50%", "70%", "99%"])},
        "engine": "sim",
    }


def run(experiment: dict, directory: Path):
    sweep = read_document(Document("x", experiment), directory / "x.yaml")
    executor = LocalExecutor(require_engines(sweep.runs), jobs=1, timeout=TIMEOUT)
    executor.run([(run, RunDir.for_run(directory, run)) for run in sweep.runs], lambda _: None, keep_going=False)
    return sweep, Comparison(load_results(directory, "x"))


def read_increments(comparison: Comparison, label: str) -> pd.DataFrame:
    """Return the bytes of each port in the sampling interval that ends at each time."""
    links = comparison.results.links
    totals = links[links["algorithm"] == label].pivot_table("bytes", "time", "port", observed=True)
    return totals.diff().fillna(totals)


def list_ports(network: dict, source: str, target: str) -> list[str]:
    """Return the ports between two hosts, according to NetworkX."""
    hop_cost = 10**9 if network.get("routes") == "fewest-links" else 0
    graph = nx.Graph()
    for link in network["links"]:
        graph.add_edge(*link["between"], weight=hop_cost + int(link["rtt"].split()[0]))
    sites = {host: name for name, site in network["sites"].items() for host in site.get("hosts", ())}
    return [f"{a}>{b}" for a, b in pairwise(nx.shortest_path(graph, sites[source], sites[target], "weight"))]


def get_period(event) -> tuple[float, float]:
    """Return the time during which an event may change a link."""
    return event.start, event.start + event.numbers.get("lasts", HORIZON)


def check_algorithm(experiment: dict, comparison: Comparison, label: str) -> None:
    spec = comparison.results.specs[label, 1]
    end = min(comparison.ranking[label].times[1], HORIZON)
    caveats = [caveat for caveat in comparison.caveats if label in caveat.subject and caveat.severity == "warning"]
    text = " ".join(" ".join((caveat.text, *caveat.details)) for caveat in caveats)
    sent = read_increments(comparison, label)
    own = sent - read_increments(comparison, "local")
    step = HORIZON / 40

    for event in spec.events:
        if event.start >= HORIZON:
            assert any("no effect within horizon.time" in caveat.text for caveat in comparison.caveats)
            continue
        ports = [port for a, b in event.links for port in (f"{a}>{b}", f"{b}>{a}")]
        start, stop = get_period(event)
        stop = min(stop, end)
        touching = (sent.index > start) & (sent.index - step < stop)
        within = (sent.index - step >= start) & (sent.index <= stop)
        if name_event(event) in text:
            is_unique = [name_event(other) for other in spec.events].count(name_event(event)) == 1
            if event.kind == "moment" and is_unique:
                assert own.loc[within, ports].to_numpy().sum() < PAYLOAD / 4, event
        elif event.cuts_links:  # a message waited for the link
            messages = comparison.results.of_run(label, 1).messages
            waiting = messages[(messages["sent"] < stop) & ~(messages["arrived"] <= start)]
            pairs = zip(waiting["source"], waiting["target"], strict=True)
            route = partial(list_ports, experiment["network"])
            assert any(set(route(a.split("@")[-1], b.split("@")[-1])) & set(ports) for a, b in pairs), event
        else:
            assert start < stop and sent.loc[touching, ports].to_numpy().sum() > 0, event
            assert own[ports].to_numpy().sum() > 0, event

    for flow in spec.traffic:
        ports = list_ports(experiment["network"], flow.source, flow.target)
        if name_flow(flow) in text:
            assert own.loc[own.index <= end, ports].sum().max() < PAYLOAD, flow
        elif not any(event.cuts_links for event in spec.events):
            assert own[ports].sum().max() > PAYLOAD / 4, flow


@pytest.mark.parametrize("seed", [0, *(pytest.param(n, marks=pytest.mark.exhaustive) for n in range(1, NUM_CASES))])
@pytest.mark.slow
def test_everything_is_met_or_named(seed: int, tmp_path: Path) -> None:
    experiment = generate_experiment(seed)
    sweep, comparison = run(experiment, tmp_path)
    for label, row in comparison.ranking.items():
        if row.is_control:
            assert not any(label in caveat.subject for caveat in check_disturbances(comparison))
        else:
            check_algorithm(experiment, comparison, label)

    idle = [caveat for caveat in check_networks(sweep) if caveat.kind == "idle link"]
    text = " ".join(" ".join((caveat.text, *caveat.details)) for caveat in idle)
    totals = read_increments(comparison, "all-pairs").sum()
    has_cuts = any(event.cuts_links for event in sweep.runs[0].events)
    for a, b in (link["between"] for link in experiment["network"]["links"]):
        is_named = f"{a}\N{EN DASH}{b}" in text
        is_used = totals[f"{a}>{b}"] + totals[f"{b}>{a}"] > 0
        assert is_named != is_used or (has_cuts and not is_used), (a, b)
    if "routes" not in experiment["network"]:
        assert all(caveat.severity == "warning" for caveat in idle)


TRIANGLE = {
    "sites": {"a": {"hosts": ["server", "w1"]}, "b": {"hosts": ["w2"]}, "c": {"hosts": ["w3"]}},
    "links": [{"between": list(pair), "bandwidth": "20 Mbit/s", "rtt": "20 ms"} for pair in ("ab", "ac", "bc")],
    "server": "server",
}


def find_caveats(directory: Path, network: dict, **sections) -> list:
    experiment = generate_experiment(0) | {"network": TRIANGLE | network, "algorithms": ["ssgd"]} | sections
    return list(check_disturbances(run(experiment, directory)[1]))


@pytest.mark.exhaustive
def test_one_warning_names_all_that_an_algorithm_missed(tmp_path: Path) -> None:
    events = [
        {"at": "0.2 s", "between": ["b", "c"], "cut": True},
        {"at": "0.2 s", "between": ["a", "b"], "slowdown": 2},
        {"at": "3.5 s", "between": ["a", "c"], "slowdown": 2},
    ]
    network = {"events": events, "traffic": [{"between": ["b", "c"], "bandwidth": "1 Mbit/s"}]}
    (caveat,) = find_caveats(tmp_path, network, horizon={"time": "4 s", "target": "40%"})
    assert caveat.text == (
        "The traffic of SSGD never met the cut of b\N{EN DASH}c at 0.2 s, the slowdown of a\N{EN DASH}c at 3.5 s "
        "and the cross traffic from w2 to w3 before the target"
    )


@pytest.mark.exhaustive
def test_severity_follows_the_share_of_seeds(tmp_path: Path) -> None:
    """Each seed slows one of the three links for the whole run, and SSGD does not use the one between b and c."""
    events = [{"every": "10 s", "slowdown": 2}]
    experiment = generate_experiment(0) | {"network": TRIANGLE | {"events": events}, "algorithms": ["ssgd"]}
    experiment |= {"seeds": "1..6", "horizon": {"time": "1 s", "target": "99%"}}
    _, comparison = run(experiment, tmp_path)
    changes = comparison.results.changes
    num_missed = changes.loc[changes["port"] == "b>c", "seed"].nunique()
    assert 0 < num_missed < 6
    (caveat,) = check_disturbances(comparison)
    assert f"in {num_missed} of 6 seeds" in caveat.text
    assert caveat.severity == ("warning" if num_missed >= 3 else "note")


@pytest.mark.exhaustive
def test_counters_decide_where_ecmp_chooses_the_path(tmp_path: Path) -> None:
    events = [{"at": "0.2 s", "between": list(pair), "slowdown": 2} for pair in ("ab", "bc")]
    (caveat,) = find_caveats(tmp_path, {"events": events, "ecmp": True})
    assert "b\N{EN DASH}c" in caveat.text and "a\N{EN DASH}b" not in caveat.text


@pytest.mark.exhaustive
def test_counters_decide_without_messages(tmp_path: Path) -> None:
    """A program records no messages, and may exit before the horizon."""
    changes = [("ab", {"slowdown": 2}), ("bc", {"slowdown": 2}), ("bc", {"cut": True})]
    events = [{"at": "0.5 s", "between": list(pair), **change} for pair, change in changes]
    experiment = generate_experiment(0) | {"network": TRIANGLE | {"events": events}, "algorithms": ["ssgd"]}
    results = run(experiment, tmp_path)[1].results
    counters = results.links[results.links["time"] < 2]
    assert find_unmet(results.specs["ssgd", 1], results.messages[:0], counters, HORIZON).events == (1, 2)


@pytest.mark.exhaustive
@pytest.mark.parametrize(("path", "heading"), [("links[1].rtt", "rtt of a\N{EN DASH}c"), ("bandwidth", "bandwidth")])
def test_axis_of_a_single_link_names_it(path: str, heading: str, tmp_path: Path) -> None:
    values = ["10 ms", "30 ms"] if path.endswith("rtt") else ["5 Mbit/s", "10 Mbit/s"]
    experiment = generate_experiment(0) | {"name": "x", "network": TRIANGLE, "algorithms": ["ssgd"]}
    experiment |= {"horizon": {"time": "1 s", "target": "30%"}, "matrix": {f"network.{path}": values}}
    call_without_report(tb.run, experiment, results=tmp_path, progress=False, jobs=1)
    sweep = compare_directory(tmp_path / "x").sweep
    assert format_sweep_rows(sweep)[0][0] == heading
    assert path.rpartition(".")[2] in sweep.to_frame()
