"""Compute and traffic totals of external programs, and warnings about programs that were not modelled as intended."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import accumulate
from typing import Any

from testbed.record.host_usage import USAGE_NOTES, HostUsage
from testbed.record.results import Results
from testbed.spec.run import RunSpec

MIN_EXCHANGE, MAX_EXCHANGE = 1_000, 100_000
"""Bounds in bytes on the traffic that counts as almost nothing. Between them, the limit is the size of the model."""
GLOO_NOTE = "CUDA was mapped to the CPU and NCCL to gloo, so the collectives are gloo's; NCCL's traffic may differ"


def list_usage_warnings(run: RunSpec, usage: Mapping[str, HostUsage]) -> list[str]:
    """Return warnings about a run of programs, given the totals of its hosts."""
    lines = []
    training = {host: totals for host, totals in usage.items() if totals.steps}
    sent = [totals.sent_bytes for totals in training.values() if totals.sent_bytes is not None]
    model_bytes = max((totals.model_bytes for totals in training.values()), default=0)
    if len(training) > 1 and sent and max(sent) < min(max(MIN_EXCHANGE, model_bytes), MAX_EXCHANGE):
        lines.append(
            f"{len(training)} hosts trained but exchanged almost nothing (at most {max(sent):,} bytes each), so each "
            "probably trained alone; check that the program initialises its process group and that the world size is "
            "not 1"
        )
    compute = run.compute
    if compute.measured:
        lines.append("compute.step: measured does not apply to programs, so no compute time was charged")
    elif usage and (compute.step or compute.flops) and not any(totals.seconds for totals in usage.values()):
        lines.append(
            "no compute time was charged, because no worker ran a PyTorch backward pass; other programs can call "
            "testbed_compute.charge() or testbed-charge"
        )
    if any(program.cuda_as_cpu for program in run.algorithm.programs):
        lines.append(GLOO_NOTE)
    return lines


def read_usage(results: Results) -> dict[tuple[str, int], dict[str, HostUsage]]:
    """Return the totals of each host by label and seed, for the runs of programs that recorded them."""
    fields = {name: field for field, name in USAGE_NOTES.items()}
    notes = results.notes[results.notes["name"].isin(fields)]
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


def get_active_ends(results: Results) -> dict[tuple[str, int], float]:
    """Return `results.ends`, together with the time at which each run of programs ended."""
    totals = results.notes[results.notes["name"] == USAGE_NOTES["steps"]]  # recorded at the end of the run
    rows = totals[["algorithm", "seed", "time"]].itertuples(index=False, name=None)
    return results.ends | {(label, seed): time for label, seed, time in rows if time}


def list_program_warnings(results: Results) -> list[str]:
    """Return the warnings about all runs of programs, each prefixed with the labels to which it applies."""
    labels: dict[str, dict[str, None]] = {}
    for key, usage in read_usage(results).items():
        run = results.specs[key]
        for line in [*list_usage_warnings(run, usage), *_list_late_programs(run)]:
            labels.setdefault(line, {})[key[0]] = None
    return [f"{', '.join(affected)}: {line}" for line, affected in labels.items()]


def _list_late_programs(run: RunSpec) -> list[str]:
    programs = run.algorithm.programs
    return [
        f'"{program.run}" never started: it is due at {start:g} s, but the run ends at {run.horizon.time:g} s'
        for program, start in zip(programs, accumulate(program.after for program in programs), strict=True)
        if start >= run.horizon.time
    ]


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
    """Return one line per label with the totals of each host in the run with the lowest seed."""
    usage = read_usage(results)
    seeds = {label: min(seed for other, seed in usage if other == label) for label, _ in usage}
    return [f"{label}, seed {seed}: {'; '.join(format_usage(usage[label, seed]))}" for label, seed in seeds.items()]
