"""What the live engine asks of a machine, and the remedy that fits each way in which a kernel lacks something."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from testbed.engines.emulated import checks as emulated
from testbed.engines.examined import refusal
from testbed.engines.host.checks import Need, format_needs, unmet_needs
from testbed.engines.live import checks as live
from testbed.engines.live.kernel_modules import Kernel, remedy
from testbed.engines.live.kernel_probe import CannotTry, try_parts
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.network.plan import Plan, without_idle_delays
from testbed.network.planner import plan

ALONE = ["unshare", "--user", "--map-root-user", "--net"]
BY_HAND = {
    "netem": "netem delay 1ms",
    "htb": "htb default 1",
    "bfifo": "bfifo limit 30000",
    "red": "red limit 60000 avpkt 1000",
    "fq_codel": "fq_codel",
}


def test_the_kernel_says_the_same_as_to_tc() -> None:
    """On any machine: what tc can add in a new namespace works, what it cannot does not."""
    if subprocess.run([*ALONE, "true"], capture_output=True, check=False).returncode:
        pytest.skip("no network namespaces here")
    said = try_parts(list(BY_HAND))
    for kind, words in BY_HAND.items():
        command = [*ALONE, "/usr/sbin/tc", "qdisc", "add", "dev", "lo", "root", *words.split()]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert (said[kind] == "") == (done.returncode == 0), f"{kind}: {said[kind]!r}, {done.stderr}"


def machine(folder: Path, *files: str, **different: object) -> Kernel:
    """A kernel 6.8.0-9-aws of Ubuntu that loads modules and has these."""
    for name in files:
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
    known = {
        "release": "6.8.0-9-aws", "loads_modules": True, "locked": False, "contained": False,
        "distributions": frozenset({"ubuntu", "debian"}), "modules": folder,
    }  # fmt: skip
    return Kernel(**{**known, **different})  # type: ignore[arg-type]


def test_the_remedy_fits_the_kernel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    own = "6.8.0-9-aws/kernel/net/sched"
    there = machine(tmp_path / "a", f"{own}/sch_netem.ko.zst")
    assert remedy("sch_netem", there) == "sudo modprobe sch_netem"
    bare = machine(tmp_path / "b", f"{own}/sch_htb.ko.zst")
    package = "sudo apt-get install linux-modules-extra-6.8.0-9-aws"
    assert remedy("sch_netem", bare) == f"{package} && sudo modprobe sch_netem"
    fedora = machine(tmp_path / "b", distributions=frozenset({"fedora"}))
    assert remedy("sch_netem", fedora).startswith("sudo dnf install kernel-modules-extra-6.8.0-9-aws")
    updated = machine(tmp_path / "c", "6.8.0-10-aws/modules.dep")
    assert remedy("sch_netem", updated).startswith("restart the machine")
    inside = machine(tmp_path / "d", contained=True)
    assert remedy("sch_netem", inside) == "on the machine itself, outside this container: sudo modprobe sch_netem"
    locked = machine(tmp_path / "a", locked=True)
    assert "/etc/modules-load.d/" in remedy("sch_netem", locked) and "restart" in remedy("sch_netem", locked)
    for hopeless in (machine(tmp_path / "d"), machine(tmp_path / "a", loads_modules=False)):
        assert "the virtual engine has its own" in remedy("sch_netem", hopeless)


def two_sites(channel: Channel, forwarding: str = "routed") -> Plan:
    sites = (Site("a", ("h1",)), Site("b", ("h2",)))
    network = Network("two", sites, (Link("a", "b", channel, channel),), ("h1", "h2"), forwarding=forwarding)
    return without_idle_delays(plan(network, Tcp()), ())


@pytest.fixture
def bare_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    """One that has none of what can be left out of a kernel."""
    there = ("veth", "sysctl", "cubic", "bfifo")

    def answer(names: Sequence[str]) -> dict[str, str]:
        return {name: "" if name in there else "unknown" for name in names}

    monkeypatch.setattr(live, "try_parts", answer)
    monkeypatch.setattr(emulated, "missing", lambda: None)


@pytest.mark.usefixtures("bare_kernel")
@pytest.mark.parametrize(
    ("channel", "unmet"),
    [
        (Channel(rate=1e6), ["htb"]),
        (Channel(rate=1e6, delay=0.01), ["netem", "htb"]),
        (Channel(rate=1e6, loss=0.01), ["netem", "htb"]),
        (Channel(delay=0.01), ["netem"]),
        (Channel(rate=1e6, discipline="red"), ["htb", "red"]),
        (Channel(rate=1e6, discipline="fq_codel"), ["htb", "fq_codel"]),
    ],
)
def test_a_network_needs_only_what_it_uses(channel: Channel, unmet: list[str]) -> None:
    lacked = unmet_needs(live.needs([two_sites(channel)]))
    assert [need.what.partition(",")[0] for need in lacked] == unmet


@pytest.mark.usefixtures("bare_kernel")
def test_switches_and_congestion_are_asked_for_by_those_who_use_them() -> None:
    lacked = unmet_needs(live.needs([two_sites(Channel(rate=1e6), "sdn")], congestion=["bbr"]))
    assert [need.what.partition(",")[0] for need in lacked] == ["bbr", "htb", "openvswitch"]


@pytest.mark.usefixtures("bare_kernel")
def test_without_a_network_special_things_are_optional() -> None:
    missing = [need for need in live.needs() if not need.met]
    named = {need.what.partition(",")[0]: need.optional for need in missing}
    expected = {"netem": False, "htb": False, "red": True, "fq_codel": True, "openvswitch": True, "bbr": True}
    assert expected.items() <= named.items()
    assert all(need.remedy for need in missing)


def test_who_may_not_make_networks_hears_of_that_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    def refused(names: Sequence[str]) -> dict[str, str]:
        raise CannotTry("unshare failed: Operation not permitted")

    monkeypatch.setattr(live, "try_parts", refused)
    (lacked,) = unmet_needs(live.needs([two_sites(Channel(rate=1e6, delay=0.01))]))
    assert lacked.what == "the right to make networks"
    assert lacked.found == "unshare failed: Operation not permitted"


def test_a_refusal_names_each_fault_its_remedy_and_what_works() -> None:
    faults = [Need("netem", False, "unknown", "modprobe sch_netem"), Need("red", False, "unknown", "x", optional=True)]
    told = refusal("live", faults)
    assert told is not None
    first, fault, remedied, works = told.splitlines()
    assert first == "the live engine cannot run this here"
    assert (fault, remedied) == ("  netem: unknown", "    -> modprobe sch_netem")
    assert "--engine sim" in works
    assert refusal("live", faults[1:]) is None


def test_a_remedy_stands_once_below_all_that_it_mends() -> None:
    needs = [Need("a", False, "1", "x"), Need("b", False, "2", "y"), Need("c", False, "3", "x")]
    assert format_needs(needs) == "  a: 1\n  c: 3\n    -> x\n  b: 2\n    -> y"
