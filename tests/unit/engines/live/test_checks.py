"""Tests of the live engine's host checks and suggested fixes."""

import subprocess
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from testbed.engines.live import checks as live
from testbed.engines.live.kernel_modules import KernelInfo, suggest_module_fix
from testbed.engines.live.kernel_probe import ProbeError, probe_features
from testbed.engines.preflight import format_engine_error
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.network.plan import Plan, remove_unused_netem
from testbed.network.planner import plan_network
from testbed.system.checks import Check, format_checks, get_failed_checks

UNSHARE = ["unshare", "--user", "--map-root-user", "--net"]
TC_ARGUMENTS = {
    "netem": "netem delay 1ms",
    "htb": "htb default 1",
    "bfifo": "bfifo limit 30000",
    "red": "red limit 60000 avpkt 1000",
    "fq_codel": "fq_codel",
}


def test_probes_agree_with_tc() -> None:
    if subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode:
        pytest.skip("network namespaces are unavailable")
    errors = probe_features(list(TC_ARGUMENTS))
    for kind, args in TC_ARGUMENTS.items():
        command = [*UNSHARE, "/usr/sbin/tc", "qdisc", "add", "dev", "lo", "root", *args.split()]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (errors[kind] == "") == (result.returncode == 0), f"{kind}: {errors[kind]!r}, {result.stderr}"


def make_kernel(root: Path, *files: str, locked: bool = False, **overrides: Any) -> KernelInfo:
    """Return a fake Ubuntu kernel with the given module files."""
    for name in files:
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
    kernel = KernelInfo("6.8.0-9-aws", True, locked, False, frozenset({"ubuntu", "debian"}), root)
    return replace(kernel, **overrides)


def test_suggests_fix_for_missing_module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    module_dir = "6.8.0-9-aws/kernel/net/sched"
    installed = make_kernel(tmp_path / "a", f"{module_dir}/sch_netem.ko.zst")
    assert suggest_module_fix("sch_netem", installed) == "sudo modprobe sch_netem"
    bare = make_kernel(tmp_path / "b", f"{module_dir}/sch_htb.ko.zst")
    package = "sudo apt-get install linux-modules-extra-6.8.0-9-aws"
    assert suggest_module_fix("sch_netem", bare) == f"{package} && sudo modprobe sch_netem"
    fedora = make_kernel(tmp_path / "b", distributions=frozenset({"fedora"}))
    assert suggest_module_fix("sch_netem", fedora).startswith("sudo dnf install kernel-modules-extra-6.8.0-9-aws")
    updated = make_kernel(tmp_path / "c", "6.8.0-10-aws/modules.dep")
    assert suggest_module_fix("sch_netem", updated).startswith("restart the machine")
    container = make_kernel(tmp_path / "d", in_container=True)
    assert suggest_module_fix("sch_netem", container) == "on the host, outside this container: sudo modprobe sch_netem"
    locked = make_kernel(tmp_path / "a", locked=True)
    assert "/etc/modules-load.d/" in suggest_module_fix("sch_netem", locked) and "restart" in suggest_module_fix(
        "sch_netem", locked
    )
    for unsupported in (make_kernel(tmp_path / "d"), make_kernel(tmp_path / "a", supports_modules=False)):
        assert "use --engine virtual" in suggest_module_fix("sch_netem", unsupported)


def make_plan(channel: Channel, forwarding: str = "routed") -> Plan:
    sites = (Site("a", ("h1",)), Site("b", ("h2",)))
    network = Network("two", sites, (Link("a", "b", channel, channel),), ("h1", "h2"), forwarding=forwarding)
    return remove_unused_netem(plan_network(network, Tcp()), ())


@pytest.fixture
def bare_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    """A kernel without any optional features."""
    supported = ("veth", "sysctl", "cubic", "bfifo")

    def probe(names: Sequence[str]) -> dict[str, str]:
        return {name: "" if name in supported else "unknown" for name in names}

    monkeypatch.setattr(live, "probe_features", probe)
    monkeypatch.setattr("testbed.engines.emulated.checks.find_missing_dependency", lambda: None)


@pytest.mark.usefixtures("bare_kernel")
@pytest.mark.parametrize(
    ("channel", "unmet"),
    [
        (Channel(rate=1e6), ["htb"]),
        (Channel(rate=1e6, delay=0.01), ["netem", "htb"]),
        (Channel(rate=1e6, loss=0.01), ["netem", "htb"]),
        (Channel(delay=0.01), ["netem"]),
        (Channel(rate=1e6, qdisc="red"), ["htb", "red"]),
        (Channel(rate=1e6, qdisc="fq_codel"), ["htb", "fq_codel"]),
    ],
)
def test_requires_only_features_in_use(channel: Channel, unmet: list[str]) -> None:
    failed = get_failed_checks(live.check_requirements([make_plan(channel)]))
    assert [check.name for check in failed] == unmet


@pytest.mark.usefixtures("bare_kernel")
def test_requires_sdn_and_congestion_modules() -> None:
    failed = get_failed_checks(live.check_requirements([make_plan(Channel(rate=1e6), "sdn")], congestion=["bbr"]))
    assert [check.name for check in failed] == ["bbr", "htb", "openvswitch"]


@pytest.mark.usefixtures("bare_kernel")
def test_extra_features_are_optional_without_plans() -> None:
    missing = [check for check in live.check_requirements() if not check.passed]
    is_optional = {check.name: check.optional for check in missing}
    expected = {"netem": False, "htb": False, "red": True, "fq_codel": True, "openvswitch": True, "bbr": True}
    assert expected.items() <= is_optional.items()
    assert all(check.hint for check in missing)


def test_permission_error_skips_feature_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    def deny(names: Sequence[str]) -> dict[str, str]:
        raise ProbeError("unshare failed: Operation not permitted")

    monkeypatch.setattr(live, "probe_features", deny)
    (failed,) = get_failed_checks(live.check_requirements([make_plan(Channel(rate=1e6, delay=0.01))]))
    assert failed.label == "permission to create networks"
    assert failed.detail == "unshare failed: Operation not permitted"


def test_error_lists_causes_fixes_and_alternatives() -> None:
    failures = [
        Check("netem", False, "unknown", "modprobe sch_netem"),
        Check("red", False, "unknown", "x", optional=True),
    ]
    message = format_engine_error("live", failures)
    assert message is not None
    heading, cause, hint, alternatives = message.splitlines()
    assert heading == "the live engine cannot run on this machine"
    assert (cause, hint) == ("  netem: unknown", "    -> modprobe sch_netem")
    assert "--engine sim" in alternatives
    assert format_engine_error("live", failures[1:]) is None


def test_groups_checks_by_fix() -> None:
    checks = [Check("a", False, "1", "x"), Check("b", False, "2", "y"), Check("c", False, "3", "x")]
    assert format_checks(checks) == "  a: 1\n  c: 3\n    -> x\n  b: 2\n    -> y"
