"""Seeded random failure schedules, and the properties that every algorithm must have under them.

`FAILURE_SCHEDULES=1000` or `FAILURE_SCHEDULES=200-300` selects other seeds than the sample that the tests use.
"""

import dataclasses
import math
import os
from collections import Counter, defaultdict
from contextlib import contextmanager
from functools import partial
from itertools import pairwise
from unittest.mock import patch

import numpy as np

from testbed.api import Group
from testbed.engines.sim.simulate import simulate
from testbed.network.model import Tcp
from testbed.node.algorithm_loader import find_algorithm, make_algorithm
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, Failure, Jitter, RunSpec, Workload
from tests.support.heterogeneous import NAMES, SETTINGS, build_random_star
from tests.support.quadratic import Quadratic

HORIZON, LAST_RECOVERY, FAILURE_TIMEOUT = 14.0, 7.0, 1.0
VARIANTS = {
    "adpsgd": [{"graph": "exponential"}, {"at_once": False}, {"paced": "all"}, {"ahead": 0}],
    "allreduce": [{"chunks": 1}, {"bits": 8}],
    "async_diloco": [{"grace": 0.05}, {"synchronous_rounds": 5}],
    "decoupled_diloco": [{"quorum": 1}, {"quorum": 2}],
    "diloco": [{"synchronous_steps": 20}, {"bits": 4}, {"nesterov": False}],
    "fedavg": [{"fraction": 0.5}],
    "nbsync": [{"n_max": 3}],
    "prague": [{"generator": "random"}],
    "netmax": [{"period": 1.0}],
}
SCHEDULES = [{}, {"lr_warm_up": 20_000}, {"lr_cosine": 20_000}, {"lr_warm_up": 3000, "lr_drops": ((5000, 0.5),)}]
TRANSFER_TIME = 0.4
"""Upper bound on the seconds that a model and an update take, including new connections."""
TOLERANT = [name for name in NAMES if find_algorithm(AlgorithmConfig(name, name)).fault_tolerance != "none"]


def list_seeds(default: range, variable: str = "FAILURE_SCHEDULES") -> range:
    first, _, last = os.environ.get(variable, "").rpartition("-")
    return range(int(first or 0), int(last)) if last else default


def generate_run(seed: int, engine: str) -> RunSpec:
    """Even seeds cycle through the algorithms that accept rejoining workers, and odd seeds through all algorithms."""
    rng = np.random.default_rng(seed)
    names = NAMES if seed % 2 else TOLERANT
    name, size = names[seed // 2 % len(names)], int(rng.integers(2, 7))
    variants = [{}, *VARIANTS.get(name, [])]
    hyper = {**SETTINGS.get(name, {}), **variants[rng.integers(len(variants))]}
    if find_algorithm(AlgorithmConfig(name, name)).fault_tolerance == "quorum":
        options = [{}, {"quorum": 1}, {"timeout": 1.0}, {"timeout": 0.1, "quorum": 2}, {"timeout": 1.5, "quorum": 2}]
        hyper |= options[rng.integers(len(options))]
    extra = np.random.default_rng([seed, 1])
    fields = {field.name for field in dataclasses.fields(find_algorithm(AlgorithmConfig(name, name)).Hyper)}
    if "fraction" in fields and extra.random() < 0.6:
        hyper["fraction"] = float(extra.choice([0.3, 0.5, 0.7]))
    workload = Workload("digits", "softmax", batch_size=16, lr=0.02, momentum=0.5, **extra.choice(SCHEDULES))
    network = build_random_star(size, seed)
    hosts = [host for host in network.workers if rng.random() < 0.6] or [network.workers[0]]
    if rng.random() < 0.25:
        hosts.append("server")
    failures = [item for host in hosts for item in _generate_outages(rng, host)]
    compute = Compute(0.05, tuple(rng.uniform(1, 2, size).tolist()), Jitter("lognormal", 0.2))
    return RunSpec(
        f"failures-{seed}", AlgorithmConfig(name, name, hyper=hyper), seed, network,
        Tcp(streams=int(rng.choice([1, 1, 1, 2]))), workload,
        compute, Horizon(HORIZON, 1.0, 0.99), engine, tuple(sorted(failures, key=lambda item: (item.time, item.host))),
        failure_timeout=FAILURE_TIMEOUT,
    )  # fmt: skip


def _generate_outages(rng, host):
    """Times are often multiples of 0.5 s, so that outages of different hosts coincide."""
    time = 0.0
    for index in range(rng.integers(1, 4)):
        is_late_join = index == 0 and rng.random() < 0.15
        time += 0.0 if is_late_join else float(rng.choice([rng.uniform(0.001, 3), rng.uniform(0.001, 0.1)]))
        time = math.ceil(2 * time) / 2 if rng.random() < 0.3 else time
        duration = float(rng.choice([0.004, 0.05, 0.5, 2.0, rng.uniform(0.01, 3)]))
        kind = "crash" if is_late_join else str(rng.choice(["crash", "silent", "pause"]))
        if time + duration > LAST_RECOVERY or rng.random() < 0.1:
            yield Failure(host, min(time, LAST_RECOVERY), None, kind)
            return
        yield Failure(host, time, duration, kind)
        time += duration


@contextmanager
def check_replicas():
    """Assert that the members of a `Group` have bitwise identical models after each all-reduce that they share."""
    models, snapshot = defaultdict(set), Group.snapshot

    def record(group, model):
        models[group._lineage, group.version].add(model.tobytes())
        snapshot(group, model)

    with patch.object(Group, "snapshot", record):
        yield
    assert not [key for key, distinct in models.items() if len(distinct) > 1]


def check_simulation(run: RunSpec) -> None:
    """Simulate a run twice, and assert that it replays identically and passes `check_run`."""
    print(run.algorithm.name, run.algorithm.hyper, *run.failures, sep="\n")
    outcomes = []
    for _ in range(2):
        snapshots, problem = [], Quadratic(len(run.network.workers), run.workload)
        with check_replicas():
            rows = simulate(run, partial(make_algorithm, run.algorithm), problem, snapshots.append).rows
        tables = {name: list(rows.get(name, [])) for name in ("messages", "spans", "notes")}
        outcomes.append((tables, [snapshot.model.tobytes() for snapshot in snapshots]))
    assert outcomes[0] == outcomes[1]
    check_run(run, outcomes[0][0])


def check_run(run: RunSpec, tables: dict[str, list[dict]]) -> None:
    """Assert the properties of a finished run, given its `messages`, `spans` and `notes` rows."""
    messages, spans, notes = tables["messages"], tables["spans"], tables["notes"]
    steps = [span for span in spans if span["phase"] == "compute"]

    def is_down(node, time):
        outages = run.get_outages(node.rpartition("@")[2])
        return any(failure.time + 2e-3 < time < failure.end - 2e-3 for failure in outages)

    for row in messages:
        assert not is_down(row["source"], row["sent"]) and not is_down(row["target"], row["arrived"]), row
    assert not [span for span in steps if is_down(span["node"], span["start"])]
    for note in notes:
        if note["name"] == "peer_lost":  # only failed peers are lost, and never before the failure
            assert run.has_outage(note["peer"].rpartition("@")[2], 0.0, note["time"]), note

    accepted = Counter((note["peer"], note["value"]) for note in notes if note["name"] == "accepted")
    num_starts = 1 + sum(note["name"] == "from_scratch" for note in notes)  # versions then count from 0 again
    assert max(accepted.values(), default=1) <= num_starts, accepted.most_common(1)
    jobs = Counter(span["node"] for span in steps)
    if run.algorithm.name in ("asgd", "async_diloco", "fedasync", "fedbuff"):  # one note per update that is applied
        assert Counter(note["peer"] for note in notes if note["name"] == "staleness") <= jobs
    elif run.algorithm.name != "decoupled_diloco":  # which sends several fragments per step
        assert Counter(worker for worker, _ in accepted.elements()) <= jobs

    _check_progress(run, steps, [note for note in notes if note["name"] == "stalled"])
    _check_round_times(run, steps, notes)


def _check_round_times(run, steps, notes):
    """No round outlasts its timeout while a quorum is alive, except by the time that replacements or stragglers need.

    A worker may have to finish an obsolete round first. Finding each silent worker of a sample takes two probes. A
    group without a server has one timeout for the all-reduce, one for the agreement and one for its repetition.
    """
    algorithm, workers, hyper = make_algorithm(run.algorithm), run.network.workers, run.algorithm.hyper
    loses_server = not algorithm.resumable and any(item.kind != "pause" for item in run.get_outages("server"))
    if hyper.get("timeout") is None or loses_server:
        return
    timeout = max([hyper["timeout"], *(note["value"] for note in notes if note["name"] == "timeout_raised")])
    durations = [span["end"] - span["start"] for span in steps if not run.has_outage(span["node"], 0, span["end"])]
    job_time = 0.15 * getattr(algorithm.hyper, "local_steps", hyper.get("n_max", 1))
    if "clusters" in vars(algorithm.hyper):
        job_time += 0.15
    work = 2 * max([job_time, *durations]) + TRANSFER_TIME
    changes = [time for failure in run.failures for time in (failure.time, failure.end)]
    ends = sorted({0.0, HORIZON, *(note["time"] for note in notes if note["name"] == "accepted")})
    for start, end in pairwise(ends):
        steady = max([start, *(time for time in changes if time < end)])
        down = run.get_failed_hosts((steady + end) / 2)
        if ("server" in down and algorithm.roles) or len(set(workers) - down) < min(
            hyper.get("quorum", 1), len(workers)
        ):
            continue
        probes = len(down) * max(timeout / 2, TRANSFER_TIME) if hyper.get("fraction", 1) < 1 else 0
        limit = timeout + probes + work if algorithm.roles else 3 * timeout + work + FAILURE_TIMEOUT
        assert end - steady <= limit, (start, steady, end, limit)


def _check_progress(run, steps, stalls):
    """With a quorum and a server, all survivors must be training at the end. Otherwise a stall must be recorded."""
    algorithm, workers = make_algorithm(run.algorithm), run.network.workers
    server_outages = run.get_outages("server") if "server" in algorithm.roles else []
    server_failed = any(
        not item.duration or not (item.kind == "pause" or algorithm.resumable) for item in server_outages
    )
    has_lost_worker = any(item.host != "server" for item in run.failures)
    if server_failed or (algorithm.fault_tolerance == "none" and (has_lost_worker or algorithm.roles != ("server",))):
        return
    if "generator" in algorithm.roles and run.get_outages("server"):  # unlike a server, it can time out
        return
    survivors = set(workers) - run.get_failed_hosts(HORIZON)
    hyper = dataclasses.asdict(algorithm.hyper)
    size = max(int(hyper.get("fraction", 1) * len(workers) + 1e-9), 1)
    quorum = min(hyper.get("quorum") or (size if hyper.get("timeout", 0) is None else 1), size)
    is_strict = hyper.get("timeout", 0) is None and not hyper["quorum"] and hyper.get("over_selection", 1) == 1
    if len(survivors) < quorum:
        assert stalls or not survivors
        return
    if is_strict and survivors != set(workers):  # it stalls once it samples a lost worker
        return
    assert not [note for note in stalls if note["node"] not in run.get_failed_hosts(HORIZON)], stalls
    active = {span["node"] for span in steps if span["start"] > HORIZON - 4}
    assert active if size < len(workers) else active == survivors, (active, survivors)
