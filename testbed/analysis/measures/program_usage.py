"""Compute and traffic totals of external programs."""

from collections.abc import Mapping
from typing import Any

from testbed.record.host_usage import USAGE_NOTES, HostUsage
from testbed.record.results import Results
from testbed.spec.run import DEFAULT_INTERCONNECT, RunSpec


def read_usage(results: Results) -> dict[tuple[str, int], dict[str, HostUsage]]:
    """Return the totals of each host by label and seed, for the runs of programs that recorded them."""
    fields = {name: field for field, name in USAGE_NOTES.items()}
    notes = results.read_notes(*fields)
    usage = {}
    for key, run in results.specs.items():
        if not run.algorithm.programs:
            continue
        rows = notes[(notes["algorithm"] == key[0]) & (notes["seed"] == key[1])]
        hosts: dict[str, dict[str, Any]] = {}
        for host, name, value in rows[["node", "name", "value"]].itertuples(index=False, name=None):
            hosts.setdefault(host, {})[fields[name]] = value if fields[name] == "seconds" else int(value)
        if hosts:
            usage[key] = {host: HostUsage(**hosts[host]) for host in run.network.hosts if host in hosts}
    return usage


def describe_timing_model(run: RunSpec) -> str:
    """State how a timing-only run was modelled."""
    connections = f"{run.tcp.streams} TCP connection{'' if run.tcp.streams == 1 else 's'} per peer on each channel,"
    rate = (run.compute.interconnect or DEFAULT_INTERCONNECT) / 8e9
    return (
        "Timing only: losses are placeholders, and collectives follow NCCL's ring (its tree on two multi-GPU hosts) "
        f"with {connections} and {rate:g} GB/s within a host"
    )


def list_silent_programs(results: Results) -> set[str]:
    """Return the labels of the programs that reported no metric, unless nothing else did either."""
    programs = {label for (label, _), run in results.specs.items() if run.algorithm.programs}
    return programs - set(results.metrics["algorithm"].unique()) if programs and len(results.metrics) else set()


def get_active_ends(results: Results) -> dict[tuple[str, int], float]:
    """Return `results.ends`, together with the time at which each run of programs ended."""
    totals = results.read_notes(USAGE_NOTES["steps"])  # recorded at the end of the run
    rows = totals[["algorithm", "seed", "time"]].itertuples(index=False, name=None)
    return results.ends | {(label, seed): time for label, seed, time in rows if time}


def format_usage(usage: Mapping[str, HostUsage]) -> list[str]:
    """Return one line for each group of consecutive hosts with equal totals: "w1, w2: 20 steps, 2.000 s charged"."""
    groups: list[tuple[list[str], str]] = []
    for host, totals in usage.items():
        text = f"{totals.steps:,} step{'' if totals.steps == 1 else 's'}, {totals.seconds:,.3f} s charged"
        text += "" if totals.sent_bytes is None else f", {totals.sent_bytes / 1e6:,.3f} MB sent"
        if groups and groups[-1][1] == text:
            groups[-1][0].append(host)
        else:
            groups.append(([host], text))
    return [f"{', '.join(hosts)}: {text}" for hosts, text in groups]


def describe_usage(results: Results) -> list[str]:
    """Return one line per label with the totals of each host in the lowest seed, or the timing-only model."""
    if run := next((run for run in results.specs.values() if run.algorithm.is_timing_only), None):
        return [describe_timing_model(run)]
    if results.lacks_dataset and not results.pricing.total_steps:  # the totals have their own note
        return ["Nothing is trained, and equal steps do not mean equal accuracy; traffic assumes a ring for all-reduce"]
    usage = read_usage(results)
    seeds = {label: min(seed for other, seed in usage if other == label) for label, _ in usage}
    return [f"{label}, seed {seed}: {'; '.join(format_usage(usage[label, seed]))}" for label, seed in seeds.items()]
