"""Host checks for the live engine, based on probing the kernel."""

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
    "veth": ("veth, for links between hosts", "veth"),
    "sysctl": ("network namespace sysctls", None),
    "netem": ("netem, for latency and packet loss", "sch_netem"),
    "htb": ("htb, for bandwidth limits", "sch_htb"),
    "bfifo": ("bfifo, for drop-tail queues", None),
    "red": ('red, for "discipline: red"', "sch_red"),
    "fq_codel": ('fq_codel, for "discipline: fq_codel"', "sch_fq_codel"),
    "openvswitch": ('openvswitch, for "forwarding: sdn"', "openvswitch"),
    **{name: (f'{name}, for "congestion: {name}"', f"tcp_{name}") for name in CONGESTION},
}
"""Label and kernel module of each feature, keyed by its name in `kernel_probe`."""

RESTRICTED = Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")
_SYSCTL_HINT = "start the container with --security-opt systempaths=unconfined"


def needs(
    plans: Sequence[Plan] | None = None, congestion: Sequence[str] = CONGESTION[:1], containers: Sequence[str] = ()
) -> list[Need]:
    """Check the requirements of the given networks, congestion control algorithms and container images.

    If `plans` is None, check all features and mark those that only some experiments use as optional.
    """
    if sys.platform != "linux":
        return [python_need(), Need("Linux", False, f"this is {sys.platform}", "use the sim engine: --engine sim")]
    checks = [python_need(), mininet(), *_check_kernel(_select_features(plans, congestion))]
    if plans is None or any(plan.switched is not None for plan in plans):
        checks.append(switches(optional=plans is None))
    if containers and os.geteuid() != 0:
        command = f"{as_root(this_command())} run FILE --engine live; the results will be owned by you"
        checks.append(Need("root, to attach containers to the network", False, "not running as root", command))
    if plans is None or containers:
        checks += docker_needs(containers or [IMAGE], optional=plans is None)
    return checks


def _select_features(plans: Sequence[Plan] | None, congestion: Sequence[str]) -> dict[str, bool]:
    """Map each required kernel feature to whether it is optional."""
    mandatory = dict.fromkeys(("veth", "sysctl", *congestion), False)
    if plans is None:
        mandatory |= dict.fromkeys(("netem", "htb", "bfifo"), False)
        return mandatory | {name: True for name in PARTS if name not in mandatory}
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
    return mandatory | {name: False for name, enabled in used.items() if enabled}


def _check_kernel(features: dict[str, bool]) -> Iterator[Need]:
    """Check the permission to create networks and, if it is granted, each kernel feature."""
    kernel = this_kernel()
    label = "permission to create networks"
    try:
        errors = try_parts(list(features))
    except CannotTry as error:
        yield Need(label, False, str(error), _suggest_privileges(kernel))
        return
    yield Need(label, True, "in a user namespace" if missing_rights() else "root")
    for name, optional in features.items():
        label, module = PARTS[name]
        fix = "" if not errors[name] else remedy(module, kernel) if module else _SYSCTL_HINT
        if fix and name == "netem":
            fix += '; or disable latency with "rtt: 0 ms" for every link'
        yield Need(label, not errors[name], errors[name] or "works", fix, optional)


def _suggest_privileges(kernel: Kernel) -> str:
    if kernel.in_container:
        return "start the container as root with " + " ".join(f"--cap-add {name}" for name in RIGHTS)
    if os.geteuid() != 0 and RESTRICTED.exists() and RESTRICTED.read_text().strip() == "1":  # as on Ubuntu 24.04
        return as_root(f"sysctl kernel.{RESTRICTED.name}=0") + f", or {as_root(this_command())} run FILE --engine live"
    return f"{as_root(this_command())} run FILE --engine live, outside any sandbox"
