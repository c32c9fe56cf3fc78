"""Seeded random scenarios, and the changes to them that must not alter a result.

The names of hosts and the order of algorithms change nothing. Events after the end change nothing on `sim`. On
`virtual`, they can shift a run by microseconds, because a later link change can make connections choose a larger window
scale when they open. An unused link, or another order of links or hosts, may change as much as another seed.

`INVARIANCE_SCENARIOS=200` or `INVARIANCE_SCENARIOS=200-300` selects other seeds than the sample that the tests use.
"""

from dataclasses import replace
from functools import partial
from itertools import combinations
from typing import Any

import numpy as np

from testbed.engines.sim.simulate import simulate
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.network.presets import star
from testbed.node.algorithm_loader import make_algorithm
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, Failure, FlowModel, Jitter, RunSpec, SpeedChange, Workload
from tests.regression import cases
from tests.support import random_failures
from tests.support.heterogeneous import SETTINGS
from tests.support.quadratic import Quadratic

LATE = 40.0
"""Time of the late events in seconds, before `horizon.time` but after the sample limit has ended every run."""
NUM_STEPS = 20
"""Mean number of steps per worker after which a run ends."""
SHORT_ROUNDS = SETTINGS | cases.SHORT_ROUNDS | {"splitfed": SETTINGS["splitfed"]}
"""Hyperparameters with which every algorithm completes several rounds."""
UNCHANGED_BUFFER_TIME = 100e6 / 3.2e6 * 0.1
"""Seconds that the initial window of about 3 MB would need for a message of `generate_upgraded_run`."""
list_seeds = partial(random_failures.list_seeds, variable="INVARIANCE_SCENARIOS")


def generate_network(rng: np.random.Generator, is_lossy: bool) -> Network:
    """Build three or four sites with four to six workers, on a random tree with further links. No routes are tied."""
    num_sites = int(rng.integers(3, 5))
    workers = [f"w{rank + 1}" for rank in range(rng.integers(4, 7))]
    hosts = [tuple(map(str, part)) for part in np.array_split(workers, num_sites)]
    hosts[0] += ("server",)
    sites = tuple(Site(f"s{index}", names) for index, names in enumerate(hosts))
    pairs = {(int(rng.integers(index)), index) for index in range(1, num_sites)}
    pairs |= {pair for pair in combinations(range(num_sites), 2) if rng.random() < 0.3}

    def draw_channel() -> Channel:
        loss = 0.002 if is_lossy else 0.0
        return Channel(float(rng.uniform(4e7, 2e8)), float(rng.uniform(0.001, 0.01)), loss=loss)

    links = tuple(Link(f"s{a}", f"s{b}", draw_channel(), draw_channel()) for a, b in sorted(pairs))
    return Network("generated", sites, links, tuple(workers), "server")


def generate_run(name: str, seed: int, engine: str = "sim") -> RunSpec:
    """Return a run that ends at its sample limit. Seeds cycle through plain, changing, lossy and flow-level links."""
    rng = np.random.default_rng(seed)
    network = generate_network(rng, is_lossy=seed % 4 == 2)
    size = len(network.workers)
    slowdown = Event("wandering", list_links(network), {"start": 0.0, "period": 0.3, "least": 2.0, "most": 4.0})
    return RunSpec(
        f"invariance-{seed}",
        AlgorithmConfig(name, name, SHORT_ROUNDS.get(name, {})),
        seed,
        network,
        Tcp(),
        Workload("digits", "softmax", batch_size=16, lr=0.02, payload=300_000),
        Compute(0.03, tuple(rng.uniform(1, 2, size).tolist()), Jitter("lognormal", 0.2)),
        Horizon(60.0, 0.25, 0.999, samples=16 * size * NUM_STEPS),
        engine,
        events=(slowdown,) if seed % 2 else (),
        sim=FlowModel(model="flow" if seed % 4 == 3 else "auto"),
        failure_timeout=0.1,
    )


def generate_symmetric_run(name: str) -> RunSpec:
    """Return a run with equal workers and links, in which many events are simultaneous."""
    channel = Channel(1e8, 0.005)
    return replace(generate_run(name, 0), network=star([(channel, channel)] * 4), compute=Compute(0.03))


def generate_upgraded_run(engine: str, buffer: int | None = None) -> RunSpec:
    """Return two rounds of 100 MB with one worker, whose link gets an RTT of 100 ms after the first message."""
    channel = Channel(2e9, 0.001)
    network = star([(channel, channel)])
    run = replace(generate_run("ssgd", 0, engine), network=network, tcp=Tcp(buffer=buffer), compute=Compute(1.0))
    upgrade = Event("moment", list_links(network), {"at": 1.0, "delay": 0.05})
    workload, horizon = replace(run.workload, payload=100_000_000), replace(run.horizon, rounds=2)
    return replace(run, events=(upgrade,), workload=workload, horizon=horizon)


def list_links(network: Network) -> tuple[tuple[str, str], ...]:
    return tuple((link.a, link.b) for link in network.links)


def add_late_events(run: RunSpec) -> RunSpec:
    """Add every kind of change after the end, ahead of the run's own events in the list."""
    links = list_links(run.network)
    events = (
        Event("moment", links, {"at": LATE, "rate": 1e10, "delay": 0.1}),
        Event("moment", links[:1], {"at": LATE + 1, "loss": 0.05}),
        Event("moment", links[:1], {"at": LATE + 2, "loss": 1.0, "lasts": 1.0}),
        Event("wandering", links, {"start": LATE, "period": 5.0, "least": 2.0, "most": 4.0}),
    )
    compute = replace(run.compute, changes=(SpeedChange(LATE, 0, 10.0),))
    return replace(run, events=(*events, *run.events), compute=compute)


def add_late_outages(run: RunSpec) -> RunSpec:
    first, second, third, *_ = run.network.workers
    outages = (
        Failure(first, LATE, 1.0, "crash"),
        Failure(second, LATE + 1, 1.0, "silent"),
        Failure(third, LATE + 2, 1.0, "pause"),
        Failure(str(run.network.server), LATE + 3, 1.0, "crash"),
    )
    return replace(run, failures=outages)


def rename_hosts(run: RunSpec) -> tuple[RunSpec, dict[str, str]]:
    """Return the run with names of other lengths that sort in reverse, and the former name of each host."""
    network = run.network
    hosts = (*network.workers, "server")
    names = {host: chr(ord("z") - index) + "-host" * (index % 3) for index, host in enumerate(hosts)}
    sites = tuple(replace(site, hosts=tuple(names[host] for host in site.hosts)) for site in network.sites)
    workers = tuple(names[worker] for worker in network.workers)
    renamed = replace(network, sites=sites, workers=workers, server=names["server"])
    return replace(run, network=renamed), {new: old for old, new in names.items()}


def add_unused_links(run: RunSpec) -> RunSpec:
    """Add a detour and a dead end, which are slow and lossy and have shallow queues."""
    network, channel = run.network, Channel(1e9, 0.2, queue=20_000, loss=0.1)
    first, second, third, *_ = (site.name for site in network.sites)
    pairs = ((first, "detour"), ("detour", second), (third, "spare"))
    links = (*network.links, *(Link(a, b, channel, channel) for a, b in pairs))
    sites = (*network.sites, Site("detour", ()), Site("spare", ()))
    return replace(run, network=replace(network, sites=sites, links=links))


def remove_loss(run: RunSpec) -> RunSpec:
    links = tuple(
        Link(link.a, link.b, replace(link.forward, loss=0.0), replace(link.backward, loss=0.0))
        for link in run.network.links
    )
    return replace(run, network=replace(run.network, links=links))


def reverse_links(run: RunSpec) -> RunSpec:
    """List the links in reverse, each from its other end."""
    links = tuple(Link(link.b, link.a, link.backward, link.forward) for link in reversed(run.network.links))
    return replace(run, network=replace(run.network, links=links))


def reverse_hosts(run: RunSpec) -> RunSpec:
    """List the sites and their hosts in reverse. Every worker keeps its rank, and thus its data and speed."""
    sites = tuple(replace(site, hosts=site.hosts[::-1]) for site in reversed(run.network.sites))
    return replace(run, network=replace(run.network, sites=sites))


def normalise(rows: list[dict[str, Any]], names: dict[str, str]) -> list[dict[str, Any]]:
    """Restore the host in each node name, which may be `role@host`, round times to 1 ns, and sort the rows by time."""

    def convert(column: str, value: Any) -> Any:
        if column in ("node", "source", "target"):
            role, separator, host = value.rpartition("@")
            return role + separator + names.get(host, host)
        return round(value, 9) if column in ("time", "sent", "arrived") else value

    order = ("time", "arrived", "node", "source", "target", "tag", "version")
    rows = [{column: convert(column, value) for column, value in row.items()} for row in rows]
    return sorted(rows, key=lambda row: [row[column] for column in order if column in row])


def get_transfer_rate(result: dict[str, list[dict[str, Any]]]) -> float:
    """Return the median bytes per second of the messages between sites, which a few losses hardly change."""
    rows = [row for row in result["messages"] if row["arrived"] - row["sent"] > 1e-3 and row["bytes"] > 1000]
    return float(np.median([row["bytes"] / (row["arrived"] - row["sent"]) for row in rows] or [0.0]))


def observe(run: RunSpec, names: dict[str, str] | None = None) -> dict[str, list[dict[str, Any]]]:
    """Simulate a run, and return its messages and models."""
    snapshots = []
    problem = Quadratic(len(run.network.workers), run.workload)
    result = simulate(run, partial(make_algorithm, run.algorithm), problem, snapshots.append)
    assert result.end_time < LATE
    tables = {
        "messages": list(result.rows.get("messages", ())),
        "models": [
            {"node": item.node, "time": item.time, "version": item.version, "model": item.model.tobytes()}
            for item in snapshots
        ],
    }
    return {name: normalise(rows, names or {}) for name, rows in tables.items()}
