"""Notes on what the import of a Mininet script drops, changes or guesses. They become caveats of the results."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from testbed.network.script import ImportCaveat
from testbed.spec.importers.columns import format_names

_ADDRESSING = "addresses, interface names and routes are assigned automatically"
_FORWARDING = 'switches forward along fixed routes, unless "controller" is set'
_CONTAINER_LIMITS = ("cpu_quota", "cpu_period", "cpu_shares", "cpuset_cpus", "mem_limit", "memswap_limit")
_HINTS = {
    **dict.fromkeys(("ip", "ip6", "mac", "defaultRoute", "intfName", "ifconfig"), _ADDRESSING),
    **dict.fromkeys(("subnet", "inetIntf", "localIntf"), _ADDRESSING),
    **dict.fromkeys(
        ("cpu", "cores", "sched", "period_us", *_CONTAINER_LIMITS), 'set the speed of workers in "compute"'
    ),
    **dict.fromkeys(("use_tbf", "use_hfsc", "latency_ms"), "bandwidth is always limited by htb"),
    **dict.fromkeys(("dpid", "protocols", "failMode", "stp"), _FORWARDING),
    **dict.fromkeys(
        ("dimage", "dcmd", "volumes", "environment", "ports", "port_bindings"),
        'containers are plain hosts, so name their image in "workers.container"',
    ),
    "enable_ecn": "packets are dropped instead of marked",
    "class NAT": 'addresses are translated only with the key "nat"',
}


@dataclass
class Notes:
    """Import notes, each with the nodes or links to which it applies."""

    subjects: dict[ImportCaveat, dict[str, None]] = field(default_factory=dict)
    ignored: dict[str, dict[str, dict[str, None]]] = field(default_factory=dict)
    """Nodes and links with each option that is not honoured, by hint and option."""

    def add(self, text: str | ImportCaveat, subject: str = "", action: str = "") -> None:
        """Record a warning, optionally about a node or link."""
        caveat = ImportCaveat(text, action) if isinstance(text, str) else text
        subjects = self.subjects.setdefault(caveat, {})
        if subject:
            subjects[subject] = None

    def inform(self, text: str, subject: str = "") -> None:
        """Record something that does not make the network's performance differ from Mininet's."""
        self.add(ImportCaveat(text, is_warning=False), subject)

    def ignore(self, option: str, subject: str) -> None:
        """Record an option of a node or link that is not honoured."""
        self.ignored.setdefault(_HINTS.get(option, ""), {}).setdefault(option, {})[subject] = None

    def list_caveats(self) -> list[ImportCaveat]:
        """Return one caveat per note."""
        caveats = []
        for caveat, subjects in self.subjects.items():
            caveats.append(replace(caveat, text=f"{caveat.text}: {format_names(subjects)}") if subjects else caveat)
        for hint, options in self.ignored.items():
            names = ", ".join(f"{option} ({format_names(subjects)})" for option, subjects in options.items())
            caveats.append(ImportCaveat(f"not honoured: {names}", hint, hint not in (_ADDRESSING, _FORWARDING)))
        return caveats

    def format(self) -> list[str]:
        """Return one line per note."""
        return list(map(str, self.list_caveats()))
