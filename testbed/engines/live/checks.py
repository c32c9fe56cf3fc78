"""What the live engine needs of this machine, found out by trying it, for all experiments or for given networks."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from testbed.engines.emulated.checks import mininet, switches
from testbed.engines.host.checks import Need, as_root
from testbed.engines.host.dependencies import python_need, this_command
from testbed.engines.live.docker_checks import IMAGE, docker_needs
from testbed.engines.live.kernel_modules import Kernel, remedy, this_kernel
from testbed.engines.live.kernel_probe import CannotTry, try_parts
from testbed.engines.live.run_process import RIGHTS, missing_rights
from testbed.network.plan import Plan

CONGESTION = ("cubic", "bbr", "reno")
PARTS = {
    "veth": ("veth, the wires between hosts", "veth"),
    "sysctl": ("settings of a network namespace", None),
    "netem": ("netem, which delays and loses packets", "sch_netem"),
    "htb": ("htb, which limits rates", "sch_htb"),
    "bfifo": ("bfifo, the plain queue", None),
    "red": ('red, for "discipline: red"', "sch_red"),
    "fq_codel": ('fq_codel, for "discipline: fq_codel"', "sch_fq_codel"),
    "openvswitch": ('openvswitch, for "forwarding: sdn"', "openvswitch"),
    **{name: (f'{name}, for "congestion: {name}"', f"tcp_{name}") for name in CONGESTION},
}
"""Parts of the kernel, by their names in `trial`: what each is for, and the module that may contain it."""

RESTRICTED = Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")
_WRITABLE = "start the container with --security-opt systempaths=unconfined"


def needs(
    plans: Sequence[Plan] | None = None, congestion: Sequence[str] = CONGESTION[:1], containers: Sequence[str] = ()
) -> list[Need]:
    """Return what these networks, congestion controls and container images need.

    Without plans it is what any experiment may need; what only some need is then optional.
    """
    if sys.platform != "linux":
        return [python_need(), Need("Linux", False, f"this is {sys.platform}", "use the sim engine: --engine sim")]
    required = [python_need(), mininet(), *_of_the_kernel(_wanted(plans, congestion))]
    if plans is None or any(plan.switched is not None for plan in plans):
        required.append(switches(optional=plans is None))
    if containers and os.geteuid() != 0:
        command = f"{as_root(this_command())} run FILE --engine live; results are handed back to you"
        required.append(Need("root, to join containers to the network", False, "this is an ordinary user", command))
    if plans is None or containers:
        required += docker_needs(containers or [IMAGE], optional=plans is None)
    return required


def _wanted(plans: Sequence[Plan] | None, congestion: Sequence[str]) -> dict[str, bool]:
    """Return the parts of the kernel that are needed, and whether each is optional."""
    always = dict.fromkeys(("veth", "sysctl", *congestion), False)
    if plans is None:
        special = [name for name in PARTS if name not in (*always, "netem", "htb", "bfifo")]
        return always | dict.fromkeys(("netem", "htb", "bfifo"), False) | dict.fromkeys(special, True)
    ports = [port for plan in plans for port in plan.ports]
    queues = {port.channel.discipline for port in ports if port.channel.rate is not None}
    used = {
        "netem": any(port.delayed for port in ports),
        "htb": bool(queues),
        "bfifo": "fifo" in queues,
        "red": "red" in queues,
        "fq_codel": "fq_codel" in queues,
        "openvswitch": any(plan.switched is not None for plan in plans),
    }
    return always | {name: False for name, wanted in used.items() if wanted}


def _of_the_kernel(wanted: dict[str, bool]) -> Iterator[Need]:
    """Yield the right to make networks and, if this process has it, the parts of the kernel that they are made of."""
    kernel = this_kernel()
    what = "the right to make networks"
    try:
        errors = try_parts(list(wanted))
    except CannotTry as error:
        yield Need(what, False, str(error), _rights_remedy(kernel))
        return
    yield Need(what, True, "in a user namespace" if missing_rights() else "root")
    for name, optional in wanted.items():
        what, module = PARTS[name]
        fix = "" if not errors[name] else remedy(module, kernel) if module else _WRITABLE
        if fix and name == "netem":
            fix += '; or do without delays: "rtt: 0 ms" for every link'
        yield Need(what, not errors[name], errors[name] or "works", fix, optional)


def _rights_remedy(kernel: Kernel) -> str:
    if kernel.contained:
        return "start the container as root with " + " ".join(f"--cap-add {name}" for name in RIGHTS)
    if os.geteuid() != 0 and RESTRICTED.exists() and RESTRICTED.read_text().strip() == "1":  # as on Ubuntu 24.04
        return as_root(f"sysctl kernel.{RESTRICTED.name}=0") + f", or {as_root(this_command())} run FILE --engine live"
    return f"{as_root(this_command())} run FILE --engine live, outside any sandbox"
