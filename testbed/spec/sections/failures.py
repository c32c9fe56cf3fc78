"""The `failures` of an experiment: hosts whose processes die during a run, like `{w3: 30 s}`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Any, TypeAlias

from pydantic import Field, PlainValidator

from testbed.network.model import Network
from testbed.spec.parsing.diagnostics import Place, refusals, shown, unknown
from testbed.spec.parsing.units import DURATION, parse
from testbed.spec.run import Failure

SAMPLE = "{w3: 30 s}"


def _failures(value: Any) -> tuple[Failure, ...]:
    """The time at which each host fails, sorted by time and then by name."""
    if not isinstance(value, dict):
        raise ValueError(f"{shown(value)} is not a mapping of hosts to times; write it like {SAMPLE}.")
    failures: list[Failure] = []
    findings: list[tuple[Place, str]] = []
    for host, time in value.items():
        try:
            failures.append(Failure(host, parse(time, DURATION)))
        except ValueError as error:
            findings.append(((host,), str(error)))
    if findings:
        raise refusals(findings)
    return tuple(sorted(failures, key=lambda failure: (failure.time, failure.host)))


Failures: TypeAlias = Annotated[tuple[Failure, ...], PlainValidator(_failures), Field(examples=[SAMPLE])]
"""Sorted by time, then by name."""


def failure_findings(
    failures: Sequence[Failure], network: Network | None, end: float | None
) -> list[tuple[Place, str]]:
    """A finding for each host that takes no part, and for each time outside the run; None skips a check."""
    findings: list[tuple[Place, str]] = []
    for failure in failures:
        if network is not None and failure.host not in (nodes := _taking_part(network)):
            findings.append(((failure.host,), unknown(failure.host, "a host that takes part", nodes)))
        if failure.time <= 0 or (end is not None and failure.time >= end):
            limit = "" if end is None else f" and less than {end:g} s, the run's end"
            findings.append(((failure.host,), f"{failure.time:g} s must be more than 0 s{limit}."))
    return findings


def _taking_part(network: Network) -> list[str]:
    placed = [host for placement in network.roles for host in placement.hosts]
    return list(dict.fromkeys([*network.workers, *network.hosts_of("server"), *placed]))
