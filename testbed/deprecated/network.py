"""Functions and tables of networks that earlier versions had."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from testbed.engines.sim.flow_scheduler import FlowScheduler, Sender
from testbed.engines.sim.paths import Path
from testbed.network.model import FRAME_SIZE, MSS, Network
from testbed.spec.network.roles import resolve_roles
from testbed.spec.network.topology import SECTIONS, import_section
from testbed.spec.network.traffic import Flows, resolve_traffic
from testbed.spec.parsing.diagnostics import Issue, format_unknown

SCHEMAS = {key: import_section(key) for key in SECTIONS}


def check_role_hosts(roles: Mapping[str, tuple[str, ...]], hosts: Collection[str]) -> list[Issue]:
    """Return an issue for each host in `roles` that is not in `hosts`."""
    return [
        ((role,) if len(members) == 1 else (role, rank), format_unknown(host, "a host of this network", hosts))
        for role, members in roles.items()
        for rank, host in enumerate(members)
        if host not in hosts
    ]


def validate_roles(roles: dict[str, tuple[str, ...]], network: Network) -> None:
    """Raise a `ValidationError` under `roles` for unknown hosts."""
    resolve_roles(roles, network)


def validate_traffic(flows: Flows, network: Network) -> None:
    """Raise a `ValidationError` under `traffic` unless each flow connects two distinct hosts of the network."""
    resolve_traffic(flows, network)


def bind_get_queued_payload(scheduler: FlowScheduler) -> Callable[[Path, Sender], float]:
    """Return the former method `FlowScheduler.get_queued_payload`."""

    def get_queued_payload(path: Path, exclude: Sender) -> float:
        if path.bottleneck is None:
            return 0.0
        delay = scheduler.get_queue_delay(path._replace(ports=(path.bottleneck,)), exclude, bursts=True)
        return delay * scheduler.paths.capacities[path.bottleneck] * MSS / FRAME_SIZE

    return get_queued_payload
