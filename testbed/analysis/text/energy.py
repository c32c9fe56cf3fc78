"""Descriptions of device power models."""

from collections.abc import Callable, Sequence

from testbed.analysis.text.environment import format_range
from testbed.record.results import Results
from testbed.spec.sections.power import Power

_QUANTITIES: tuple[tuple[str, Callable[[Power], float]], ...] = (
    ("W computing", lambda power: power.computing),
    ("W idle", lambda power: power.waiting),
    ("J/MB sent", lambda power: 1e6 * power.sent),
    ("J/MB received", lambda power: 1e6 * power.received),
)


def describe_power(results: Results) -> str:
    """Describe the power model, such as "Each worker: 7.2-12 W computing, 1.6 W idle"; "" if there is none."""
    if not results.power or not results.specs:
        return ""
    workers = next(iter(results.specs.values())).network.workers
    worker_powers = [power for host, power in results.power.items() if host in workers]
    server_powers = [power for host, power in results.power.items() if host not in workers]
    server_text = f"The server: {_format_powers(server_powers)}." if server_powers else "The server is not included."
    return f"Each worker: {_format_powers(worker_powers)}. {server_text}"


def _format_powers(powers: Sequence[Power]) -> str:
    """Format the non-zero quantities, as ranges where devices differ."""
    ranges = {unit: [getter(power) for power in powers] for unit, getter in _QUANTITIES}
    return ", ".join(f"{format_range(values)} {unit}" for unit, values in ranges.items() if any(values)) or "0 W"
