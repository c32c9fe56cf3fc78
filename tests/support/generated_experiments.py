"""Seeded experiments with every way of stopping, and the invariants of their records."""

import math
import os
import random

import numpy as np

import testbed as tb
from tests.support.cli import call_without_report

ALGORITHMS = ("nbsync", "netmax", "fedavg", "adpsgd", "ssgd")
STOPS = ("target", "time", "rounds", "samples", "sustained target", "divergence", "crash", "first of several")
BURST_BYTES = 65536
"""A counter can lead the link's rate by one segmented packet."""


def list_cases(default_count):
    """Return the numbers of the cases. GENERATED_EXPERIMENTS overrides their count."""
    return range(int(os.environ.get("GENERATED_EXPERIMENTS", default_count)))


def generate_experiment(number, engine):
    rng = random.Random(number)
    sites = {"a": {"hosts": ["server", "w1"]}, "b": {"hosts": ["w2"]}, "c": {"hosts": ["w3"]}}
    links = [
        {"between": ["a", site], "bandwidth": f"{rng.choice([5, 20, 50])} Mbit/s", "rtt": f"{rng.randint(5, 240)} ms"}
        for site in "bc"
    ]
    network = {"sites": sites, "links": links, "server": "server"}
    workload = {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.3}
    workload["payload"] = f"{rng.choice([5, 60, 300])} kB"
    # Ports are read every 0.25 s, so some evaluations coincide with a reading and some do not.
    horizon = {"time": "10 s", "evaluate_every": f"{rng.choice([0.25, 0.5, 0.7, 1])} s", "target": "50%"}
    experiment = {
        "name": f"case-{number}",
        "network": network,
        "workload": workload,
        "compute": {"step": f"{rng.randint(30, 300)} ms", "slowdown": {"w3": rng.choice([1, 2, 4])}},
        "algorithms": [ALGORITHMS[number % len(ALGORITHMS)]],
        "horizon": horizon,
        "engine": engine,
        "seeds": [rng.randrange(1, 100)],
    }
    if engine == "sim":
        experiment["algorithms"] = rng.sample(ALGORITHMS, 3)
        if rng.random() < 0.3:
            network["tcp"] = {"congestion": "bbr"}  # selects the flow model
    if rng.random() < 0.4:
        network["events"] = [{"at": "1 s", "between": ["a", "b"], "slowdown": 10, "duration": "2 s"}]
    if rng.random() < 0.3:
        experiment["failures"] = {"w2": {"at": "1.5 s", "duration": "1 s"}}
    if rng.random() < 0.3:
        horizon["score"] = "average"

    stop = STOPS[number % len(STOPS)]
    if stop in ("target", "sustained target", "first of several"):
        horizon["until_target"] = True
    if stop in ("rounds", "first of several"):
        horizon["rounds"] = rng.choice([1, 3, 8])
    if stop in ("samples", "first of several"):
        horizon["samples"] = rng.choice([16, 200, 600])
    if stop == "sustained target":
        horizon["sustain"] = 2
    if stop == "divergence":
        workload.update(model="mlp", lr=1e6)
    if stop == "crash":
        experiment["failures"] = dict.fromkeys(rng.choice([["server"], ["w3"], ["w1", "w2", "w3"]]), "2 s")
    return experiment


def check_experiment(experiment, directory, report=True):
    """Run an experiment, and check its records and its outputs."""
    if report:
        results = tb.run(experiment, results=directory, progress=False)
        assert (results.folder / "time_to_accuracy.png").is_file()
        assert "<table" in (results.folder / "report.html").read_text()
    else:
        results = call_without_report(tb.run, experiment, results=directory, progress=False)
    assert set(results.runs["state"]) == {"done"}, list(results.runs["reason"])
    assert "Time to" in str(results)
    assert not {"nan", "inf", "None"} & set(str(results).split())
    for row in results.runs.itertuples():
        check_records(results.records.of_run(row.algorithm, row.seed), row.time_to_target)


def check_records(run, time_to_target):
    (spec,) = run.specs.values()
    # Emulated nodes keep running until the request to stop reaches them.
    tolerance = 1e-6 if spec.engine == "sim" else 0.1
    end = run.links["time"].max()
    assert end <= spec.horizon.time + tolerance
    if math.isfinite(time_to_target):
        assert time_to_target <= end + tolerance

    channels = {port: channel for link in spec.network.links for port, channel in link.ports.items()}
    for port, readings in run.links.groupby("port"):
        growth = readings[["time", "bytes", "packets", "drops"]].diff().dropna()
        assert (growth >= 0).all(axis=None), (spec.title, port)
        if port in channels:
            capacity = growth["time"] * channels[port].rate / 8
            assert (growth["bytes"] <= 1.02 * capacity + BURST_BYTES).all(), (spec.title, port)

    assert (run.spans["start"] <= run.spans["end"]).all()
    assert run.spans["end"].between(0, end + tolerance).all()
    assert run.metrics["time"].between(0, end + tolerance).all()
    assert run.metrics["accuracy"].dropna().between(0, 1).all()
    for _, rows in run.metrics.groupby("node"):
        assert (np.diff(rows["samples"]) >= 0).all()

    # The network is a star around site "a".
    delays = {"a": 0.0} | {site: channels[f"a>{site}"].delay for site in "bc"}
    for message in run.messages.dropna(subset="arrived").itertuples():
        assert message.sent <= message.arrived <= end + tolerance
        if {message.source, message.target} <= set(spec.network.hosts):
            source = spec.network.get_site(message.source).name
            target = spec.network.get_site(message.target).name
            assert message.arrived - message.sent >= 0.99 * (delays[source] + delays[target])
