"""What devices use, in words."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from testbed.analysis.text.caption import span
from testbed.record.results import Results
from testbed.spec.sections.power import Power

_KEYS: tuple[tuple[str, Callable[[Power], float]], ...] = (
    ("W computing", lambda power: power.computing),
    ("W otherwise", lambda power: power.waiting),
    ("J/MB sent", lambda power: 1e6 * power.sent),
    ("J/MB received", lambda power: 1e6 * power.received),
)


def power_in_words(results: Results) -> str:
    """For example "Each worker: 7.2-12 W computing, 1.6 W otherwise, 5 J/MB sent. The server: 60 W"; "" if unknown."""
    if not results.power or not results.specs:
        return ""
    workers = next(iter(results.specs.values())).network.workers
    mine = [power for host, power in results.power.items() if host in workers]
    servers = [power for host, power in results.power.items() if host not in workers]
    counted = f"The server: {_listed(servers)}." if servers else "The server does not count."
    return f"Each worker: {_listed(mine)}. {counted}"


def _listed(powers: Iterable[Power]) -> str:
    """Name every value that is not 0, as a range where they differ."""
    every = list(powers)
    ranges = {unit: [value(power) for power in every] for unit, value in _KEYS}
    return ", ".join(f"{span(values)} {unit}" for unit, values in ranges.items() if any(values)) or "nothing"
