"""Seeded `network` sections that are valid, but hard to measure."""

import math
from random import Random
from typing import Any

MAX_LINK_BDP = 8e6
"""Bytes in flight on one link, which bounds the CPU time of a probe."""


def generate_network(seed: int) -> dict[str, Any]:
    """Return two to five sites, often in series and with nearly equal links, with LANs of up to 25 Gbit/s."""
    rng = Random(seed)
    count = rng.randint(2, 5)
    typical = _draw_log_uniform(rng, 1e6, 1e10)
    sites: dict[str, Any] = {}
    links = []
    for index in range(count):
        is_end = index in (0, count - 1)
        num_hosts = rng.choice([1, 2] if is_end else [0, 0, 1])
        site: dict[str, Any] = {"hosts": [f"h{index}-{number}" for number in range(num_hosts)]}
        if rng.random() < 0.6:
            rate = rng.choice([1e8, 1e9, 2.5e9, 1e10, 1e10, 2.5e10, 2.5e10, _draw_rate(rng, typical)])
            site["lan"] = {"bandwidth": _format_rate(rate), "delay": f"{rng.choice([0, 5, 50, 250, 1000])} us"}
        sites[f"s{index}"] = site
        if index:
            parent = index - 1 if rng.random() < 0.75 else rng.randrange(index)
            links.append({"between": [f"s{parent}", f"s{index}"], **_draw_link(rng, typical)})
    tcp = {"congestion": rng.choice(["cubic", "cubic", "bbr", "reno"])}
    if rng.random() < 0.5:
        tcp["buffer"] = rng.choice(["default", "default", "default", "256 kB", "64 MB"])
    network: dict[str, Any] = {"sites": sites, "links": links, "tcp": tcp}
    if rng.random() < 0.15:
        network["mtu"] = rng.choice([1280, 9000])
    return network


def _draw_link(rng: Random, typical: float) -> dict[str, Any]:
    rate = _draw_rate(rng, typical)
    rtt = _draw_log_uniform(rng, 0.0005, min(0.3, 8 * MAX_LINK_BDP / rate))
    link: dict[str, Any] = {"bandwidth": _format_rate(rate), "rtt": f"{1e3 * rtt:.3f} ms"}
    if rng.random() < 0.25:
        link["queue"] = rng.choice(["10 kB", "15 kB", "30 kB", "64 kB", "100 kB", "1 MB", "5 ms", "100 ms"])
    if rng.random() < 0.15:
        link["backward"] = {"bandwidth": _format_rate(rate / _draw_log_uniform(rng, 1, 50))}
    if rng.random() < 0.1:
        link["qdisc"] = rng.choice(["red", "fq_codel"])
    elif "queue" not in link and rng.random() < 0.05:
        link["ecn"] = rng.choice(["5 kB", "20 kB"])
    if rng.random() < 0.05:
        link["loss"] = "0.01%"
    if rng.random() < 0.05:
        link["connection_bandwidth"] = _format_rate(max(2e5, rate * rng.uniform(0.2, 1)))
    return link


def _draw_rate(rng: Random, typical: float) -> float:
    """Return a rate in bit/s that equals the typical one, is close to it, or is unrelated."""
    factor = rng.choice([1, rng.uniform(0.98, 1.02), rng.uniform(0.88, 1.12), _draw_log_uniform(rng, 0.3, 10)])
    return min(2.5e10, typical * factor)


def _draw_log_uniform(rng: Random, low: float, high: float) -> float:
    return math.exp(rng.uniform(math.log(low), math.log(high)))


def _format_rate(rate: float) -> str:
    return f"{rate / 1e3:.0f} kbit/s"
