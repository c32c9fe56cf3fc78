"""The comparison of the real machines with the network of the file, before training."""

import math
from collections.abc import Iterator, Sequence
from itertools import combinations

from testbed.engines.hosts.coordinator import Member
from testbed.listing import join_truncated
from testbed.network.model import Network
from testbed.network.routes import compute_rtt

RTT_RTOL = 0.2
RTT_ATOL = 0.005
"""A measured RTT contradicts the file if it differs by more than this fraction, and by more than these seconds."""
_CHECK_RANKS = "check each rank's machine (torchrun obeys --node-rank only with its static backend)"


def describe_machines(network: Network, members: Sequence[Member]) -> Iterator[str]:
    """Yield a line with the host, the site and the machine of each rank."""
    for member in members:
        machine = f"{member.profile.hostname} ({member.link.remote_address})"
        yield f"rank {member.rank}: {member.host} in {network.get_site(member.host).name} runs on {machine}"


def find_contradictions(network: Network, members: Sequence[Member]) -> Iterator[str]:
    """Yield a warning if the RTTs contradict the file, and one if the machines' names do."""
    errors = {}
    for a, b in combinations(members, 2):
        expected = compute_rtt(network, a.host, b.host)
        measured = min(filter(None, (a.rtts[b.host], b.rtts[a.host])), default=expected)  # 0 means unknown
        if not math.isclose(measured, expected, rel_tol=RTT_RTOL, abs_tol=RTT_ATOL):
            text = f"{a.host} to {b.host} is {1000 * measured:.1f} ms instead of {1000 * expected:.1f} ms"
            errors[text] = abs(measured - expected)
    if errors:
        worst = join_truncated(sorted(errors, key=errors.__getitem__, reverse=True), 3)
        yield f"the measured RTTs contradict the file: {worst}; {_CHECK_RANKS}, or measure the network again"

    sites = {member: network.get_site(member.host).name for member in members}
    misplaced = []
    for member, site in sites.items():
        machine = member.profile.hostname.partition(".")[0]
        if machine != site and machine in sites.values():
            misplaced.append(f"{member.host} of {site} on {machine}")
    if misplaced:
        yield f"hosts run on machines that are named after other sites: {join_truncated(misplaced)}; {_CHECK_RANKS}"
