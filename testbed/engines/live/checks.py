"""Host checks for the live engine, based on probing the kernel."""

import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from testbed.engines.emulated.checks import check_mininet, check_sdn
from testbed.engines.live.docker_checks import IMAGE, check_docker
from testbed.engines.live.kernel_modules import KernelInfo, get_kernel_info, suggest_module_fix
from testbed.engines.live.kernel_probe import ProbeError, probe_features
from testbed.engines.live.run_process import CAPABILITIES, find_missing_capabilities
from testbed.network.plan import Plan
from testbed.network.sysctl import ECMP_FIELDS_KEY
from testbed.system.checks import Check, add_sudo
from testbed.system.dependencies import check_python, format_invocation

CC_ALGORITHMS = ("cubic", "bbr", "reno", "dctcp")
KERNEL_FEATURES = {
    "veth": ("veth, for links between hosts", "veth"),
    "sysctl": ("network namespace sysctls", None),
    "netem": ("netem, for latency and packet loss", "sch_netem"),
    "htb": ("htb, for bandwidth limits", "sch_htb"),
    "bfifo": ("bfifo, for drop-tail queues", None),
    "red": ('red, for "qdisc: red" and "ecn"', "sch_red"),
    "fq_codel": ('fq_codel, for "qdisc: fq_codel"', "sch_fq_codel"),
    "fq": ('fq, for "connection_bandwidth"', "sch_fq"),
    "tbf": ("tbf, for the exact times of a program's small messages", "sch_tbf"),
    "ifb": ("ifb, for latency and packet loss on a LAN", "ifb"),
    "ingress": ("the ingress qdisc, for latency and packet loss on a LAN", "sch_ingress"),
    "u32": ("the u32 filter, for LANs and for limits per connection or host", "cls_u32"),
    "mirred": ("the mirred action, for latency and packet loss on a LAN", "act_mirred"),
    "openvswitch": ('openvswitch, for "forwarding: sdn"', "openvswitch"),
    "ecmp": ('multipath routing, for "ecmp"', None),
    **{name: (f'{name}, for "congestion: {name}"', f"tcp_{name}") for name in CC_ALGORITHMS},
}
"""Label and kernel module of each feature, keyed by its name in `kernel_probe`."""

USERNS_SYSCTL = Path("/proc/sys/kernel/apparmor_restrict_unprivileged_userns")
_SYSCTL_HINT = "start the container with --security-opt systempaths=unconfined"


def check_requirements(
    plans: Sequence[Plan] | None = None, congestion: Sequence[str] = CC_ALGORITHMS[:1], containers: Sequence[str] = ()
) -> list[Check]:
    """Check the requirements of the given networks, congestion control algorithms and container images.

    If `plans` is None, check all features and mark those that only some experiments use as optional.
    """
    if sys.platform != "linux":
        return [check_python(), Check("Linux", False, f"this is {sys.platform}", "use the sim engine: --engine sim")]
    checks = [check_python(), check_mininet(), *_check_kernel(_select_features(plans, congestion))]
    if plans is None or any(plan.sdn_network is not None for plan in plans):
        checks.append(check_sdn(optional=plans is None))
    if containers and os.geteuid() != 0:
        command = f"{add_sudo(format_invocation())} run FILE --engine live; the results will be owned by you"
        checks.append(Check("root, to attach containers to the network", False, "not running as root", command))
    if plans is None or containers:
        checks += check_docker(containers or [IMAGE], optional=plans is None)
    return checks


def _select_features(plans: Sequence[Plan] | None, congestion: Sequence[str]) -> dict[str, bool]:
    """Map each required kernel feature to whether it is optional."""
    mandatory = dict.fromkeys(("veth", "sysctl", *congestion), False)
    if plans is None:
        mandatory |= dict.fromkeys(("netem", "htb", "bfifo"), False)
        return mandatory | {name: True for name in KERNEL_FEATURES if name not in mandatory}
    ports = [port for plan in plans for port in plan.stages]
    qdiscs = {port.channel.qdisc for port in ports if port.channel.rate is not None}
    has_ifb = any(port.ifb for plan in plans for port in plan.ports)
    has_limits = any(port.connection_limits for port in ports)
    used = {
        "netem": any(port.has_netem for port in ports),
        "htb": bool(qdiscs) or has_limits,
        "fq": has_limits,
        **dict.fromkeys(("ifb", "ingress", "mirred"), has_ifb),
        "u32": has_ifb or has_limits or any(port.exempts_acks for port in ports),
        "bfifo": "fifo" in qdiscs,
        "red": "red" in qdiscs or any(port.channel.ecn_threshold for port in ports),
        "fq_codel": "fq_codel" in qdiscs,
        "ecmp": any(setting.key == ECMP_FIELDS_KEY for plan in plans for setting in plan.sysctls),
        "openvswitch": any(plan.sdn_network is not None for plan in plans),
    }
    return mandatory | {name: False for name, enabled in used.items() if enabled}


def _check_kernel(features: dict[str, bool]) -> Iterator[Check]:
    """Check the permission to create networks and, if it is granted, each kernel feature."""
    kernel = get_kernel_info()
    label = "permission to create networks"
    try:
        errors = probe_features(list(features))
    except ProbeError as error:
        yield Check(label, False, str(error), _suggest_privileges(kernel))
        return
    yield Check(label, True, "in a user namespace" if find_missing_capabilities() else "root")
    for name, optional in features.items():
        label, module = KERNEL_FEATURES[name]
        fix = "" if not errors[name] else suggest_module_fix(module, kernel) if module else _SYSCTL_HINT
        if fix and name == "ecmp":
            fix = "use --engine virtual, or Linux 5.14 or later with CONFIG_IP_ROUTE_MULTIPATH"
        if fix and name == "netem":
            fix += '; or disable latency with "rtt: 0 ms" for every link'
        yield Check(label, not errors[name], errors[name] or "works", fix, optional)


def _suggest_privileges(kernel: KernelInfo) -> str:
    command = f"{add_sudo(format_invocation())} run FILE --engine live"
    if kernel.in_container:
        return "start the container as root with " + " ".join(f"--cap-add {name}" for name in CAPABILITIES)
    if os.geteuid() != 0 and USERNS_SYSCTL.exists() and USERNS_SYSCTL.read_text().strip() == "1":  # as on Ubuntu 24.04
        return add_sudo(f"sysctl kernel.{USERNS_SYSCTL.name}=0") + f", or {command}"
    return f"{command}, outside any sandbox"
