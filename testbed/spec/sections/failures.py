"""The `failures` section: scheduled host crashes, such as `{w3: 30 s}` or `{w3: {at: 30 s, duration: 10 s}}`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated, Any, TypeAlias

from pydantic import Field, PlainValidator, TypeAdapter

from testbed.network.model import Network
from testbed.spec.parsing.diagnostics import Issue, format_unknown, value_error
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import DURATION, Duration, parse_quantity
from testbed.spec.run import Failure

EXAMPLE = "{w3: 30 s}"


class FailureSection(Section):
    """A host failure with an optional recovery."""

    at: Annotated[Duration, Field(examples=["30 s"])]
    lasts: Annotated[Duration | None, Field(gt=0, examples=["10 s"])] = None
    """Time until the host's programs restart; permanent if omitted."""


def _parse_failure(value: Any) -> tuple[float, float | None]:
    if not isinstance(value, dict):
        return parse_quantity(value, DURATION), None
    section = FailureSection.model_validate(value)
    return section.at, section.lasts


_FAILURES = TypeAdapter(dict[str, Annotated[Any, PlainValidator(_parse_failure)]])


def _parse_failures(value: Any) -> tuple[Failure, ...]:
    """Parse a mapping from hosts to failure times."""
    if not isinstance(value, dict):
        raise value_error(f"a mapping of hosts to times such as {EXAMPLE}", value)
    failures = [Failure(host, *times) for host, times in _FAILURES.validate_python(value).items()]
    return tuple(sorted(failures, key=lambda failure: (failure.time, failure.host)))


Failures: TypeAlias = Annotated[tuple[Failure, ...], PlainValidator(_parse_failures), Field(examples=[EXAMPLE])]
"""Failures sorted by time, then by host."""


def check_failures(failures: Sequence[Failure], network: Network | None, end: float | None) -> list[Issue]:
    """Return issues for hosts without a role and for times outside the run. A None argument skips its check."""
    issues: list[Issue] = []
    for failure in failures:
        if network is not None and failure.host not in (nodes := _list_participants(network)):
            issues.append(((failure.host,), format_unknown(failure.host, "a participating host", nodes)))
        if failure.time <= 0 or (end is not None and failure.time >= end):
            limit = "" if end is None else f" and less than horizon.time ({end:g} s)"
            issues.append(((failure.host,), f"must be greater than 0 s{limit}, got {failure.time:g} s."))
    return issues


def _list_participants(network: Network) -> list[str]:
    role_hosts = [host for placement in network.roles for host in placement.hosts]
    return list(dict.fromkeys([*network.workers, *network.get_hosts("server"), *role_hosts]))
