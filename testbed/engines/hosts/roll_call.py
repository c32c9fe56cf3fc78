"""The checks before training: every host is present, has the same code and data, and can reach every other."""

import logging
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from textwrap import indent

from testbed.engines.hosts.coordinator import Coordinator, Member
from testbed.engines.hosts.probes import PROBE_TIMEOUT
from testbed.engines.hosts.profile import CERTIFICATES, CODE, DATA, SETTINGS, SOFTWARE, Profile
from testbed.engines.hosts.upload_plan import UploadPlan, find_space_problems
from testbed.errors import UserError
from testbed.listing import join_truncated
from testbed.network.model import Tcp

log = logging.getLogger(__name__)

NOTICE_DELAY = 15.0
"""Seconds after which rank 0 says for whom it is waiting."""
_DIFFERENCES = {
    SOFTWARE: "another version of {}; install that of rank 0",
    SETTINGS: "other settings ({}); use the file and the command of rank 0",
    CODE: "other code ({}); copy it from rank 0",
    DATA: "other data ({}); every host needs the whole dataset, so data that exists only at its site cannot be used",
    CERTIFICATES: "other certificates than rank 0 ({}); copy each from its own rank to every host",
}
MAX_STRANGERS = 10
"""Number of rejected connections that are described."""


def gather_members(coordinator: Coordinator, hosts: Mapping[int, str], timeout: float) -> list[Member]:
    """Wait for the agents of `hosts`, which are names by rank, and return those that have joined within the timeout."""
    joined: list[Member] = []
    start = time.monotonic()
    has_logged = False
    while (missing := _list_missing(joined, hosts)) and (elapsed := time.monotonic() - start) < timeout:
        if elapsed > NOTICE_DELAY and not has_logged:
            log.info("waiting for %s, for up to %g s", join_truncated(missing), timeout)
            for text in list(coordinator.strangers)[:MAX_STRANGERS]:
                log.info("%s", text)
            has_logged = True
        for member, message in coordinator.receive(1.0):
            if message["kind"] == "join":
                joined.append(member)
            elif member.loss:  # its launcher may start it again
                joined.remove(member)
    return sorted(joined, key=lambda member: member.rank)


def _list_missing(joined: Sequence[Member], hosts: Mapping[int, str]) -> list[str]:
    present = {member.rank for member in joined}
    return [f"{host} (rank {rank})" for rank, host in hosts.items() if rank not in present]


def call_roll(
    coordinator: Coordinator,
    hosts: Mapping[int, str],
    reference: Profile,
    timeout: float,
    plans: Sequence[UploadPlan] = (),
) -> None:
    """Set the coordinator's members, once all hosts are ready. `reference` describes rank 0.

    Raises:
        UserError: With one line for each problem of any host.
    """
    joined = gather_members(coordinator, hosts, timeout)
    problems = []
    if missing := _list_missing(joined, hosts):
        launch = coordinator.launch
        action = f"start the command there, and check that it can reach {launch.address}:{launch.port}"
        problems.append(f"{', '.join(missing)} did not join within {timeout:g} s; {action}")
        problems += list(coordinator.strangers)[:MAX_STRANGERS]

    listening: dict[int, Member] = {}
    for member in joined:
        if member.world_size != len(hosts):
            problem = f"has WORLD_SIZE {member.world_size}; set it to {len(hosts)}"
            problems.append(f"rank {member.rank} ({member.profile.hostname}) {problem}")
            continue
        member.host = hosts[member.rank]
        if member.rank in listening:
            problems.append(f"{_name(member)} has the RANK of {_name(listening[member.rank])}; give each its own")
        elif member.profile.problem:
            problems.append(f"{_name(member)} cannot run it: {member.profile.problem}")
        else:
            problems += _compare(member, reference)
            listening[member.rank] = member
    problems += find_space_problems([plan for plan in plans if plan.is_certain], list(listening.values()))
    problems += _probe(coordinator, list(listening.values()))
    if problems:
        raise UserError("the hosts are not ready:\n" + indent("\n".join(problems), "  "))
    coordinator.members = joined
    for text in find_space_problems(plans, joined):
        log.warning("%s", text)


def _name(member: Member) -> str:
    return f"{member.host} (rank {member.rank}, {member.profile.hostname})"


def _compare(member: Member, reference: Profile) -> Iterator[str]:
    for category, text in _DIFFERENCES.items():
        expected = reference.digests[category]
        actual = member.profile.digests.get(category, {})
        if names := [name for name in expected | actual if expected.get(name) != actual.get(name)]:
            problem = text.format(join_truncated(names))
            if category == DATA and member.profile.cpu != reference.cpu:
                cpus = f"another CPU ({member.profile.cpu}, but rank 0 has {reference.cpu})"
                action = "if the loader computes or draws its values, save them once, and load those arrays everywhere"
                problem = f"other data ({join_truncated(names)}) and {cpus}, which may round differently; {action}"
            yield f"{_name(member)} has {problem}"


def _probe(coordinator: Coordinator, members: Sequence[Member]) -> list[str]:
    """Make every host connect to every other. Store the round-trip times, and describe the failures."""
    targets = {member.host: (member.address, member.profile.ports) for member in members}
    for member in members:
        member.link.send("probe", targets={host: target for host, target in targets.items() if host != member.host})
    problems = []
    sources = defaultdict(list)
    pending = list(members)
    deadline = time.monotonic() + 3 * PROBE_TIMEOUT
    while pending and time.monotonic() < deadline:
        for member, message in coordinator.receive(1.0):
            if member.loss and member in members:
                problems.append(f"{_name(member)} was lost: {member.loss}; start it again")
            for host, result in message.get("results", {}).items():
                if isinstance(result, str):
                    sources[host, result].append(member.host)
                else:
                    member.rtts[host] = result
            if member in pending:
                pending.remove(member)
    problems += [f"{_name(member)} has stopped answering; start it again" for member in pending]
    names = {member.host: _name(member) for member in members}
    for (host, cause), peers in sorted(sources.items()):
        action = "open that port, or connect the hosts with a VPN"
        problems.append(f"{names[host]} is unreachable from {join_truncated(sorted(peers))} ({cause}); {action}")
    return problems


def warn_about_tcp_settings(members: Sequence[Member], tcp: Tcp) -> None:
    """Warn if `slow_start_after_idle` differs from the setting of a host's kernel, which applies instead."""
    expected = int(tcp.slow_start_after_idle)
    if hosts := [member.host for member in members if member.tcp.get("slow_start_after_idle", expected) != expected]:
        text = "network.tcp.slow_start_after_idle is ignored; set net.ipv4.tcp_slow_start_after_idle to %d on %s"
        log.warning(text, expected, join_truncated(hosts))
