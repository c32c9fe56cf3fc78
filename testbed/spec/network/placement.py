"""The hosts that `server` and `workers` select or create, when they give sites or counts instead of hosts."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from itertools import count
from typing import Any

from testbed.listing import format_names
from testbed.network.backbone import assign_round_robin
from testbed.network.model import Site
from testbed.spec.parsing.diagnostics import (
    field_error,
    find_closest,
    format_expected,
    format_unknown,
    quote,
    raise_issues,
)
from testbed.spec.parsing.section import accepts

MAX_WORKERS = 10_000
"""Sanity limit on the worker count, which prevents a typo from exhausting memory."""
SERVER = "server"
"""Name of a server host that the file does not name."""
_WORKER_NAME = re.compile(r"w\d+")
_WORKERS_SYNTAX = "a worker count such as 8 or counts per site such as {paris: 2, tokyo: 1}"


@accepts(int, dict[str, int])
def parse_worker_counts(value: Any) -> int | dict[str, int]:
    """Parse a total number of workers or a mapping from sites to counts."""
    counts = {(site,): number for site, number in value.items()} if isinstance(value, dict) else {(): value}
    raise_issues(
        (loc, format_expected(_WORKERS_SYNTAX, number))
        for loc, number in counts.items()
        if type(number) is not int or not 0 <= number <= MAX_WORKERS
    )
    if not sum(counts.values()):
        raise ValueError(f"at least one worker is required; use {_WORKERS_SYNTAX}.")
    return value  # type: ignore[no-any-return]  # checked above


def is_worker_name(host: str) -> bool:
    """Return whether a host is named like a generated worker, such as "w1"."""
    return _WORKER_NAME.fullmatch(host) is not None


def list_hosts(sites: Sequence[Site]) -> list[str]:
    """Return the hosts of all sites, in order."""
    return [host for site in sites for host in site.hosts]


def format_unknown_host(name: str, sites: Sequence[Site]) -> str:
    """Return the error message for a name that is neither a host nor a site."""
    hosts = list_hosts(sites)
    intended = find_closest(name, [site.name for site in sites])
    if intended and not find_closest(name, hosts):
        return f'{quote(name)} is not a host or a site of this network; did you mean "{intended}"?'
    return format_unknown(name, "a host of this network", hosts)


def format_ambiguous_site(site: Site, hosts: Sequence[str]) -> str:
    """Return the error message for a site that stands for one host, although there are none or several."""
    if not hosts:
        return f'site "{site.name}" has no hosts; add one, or name another site.'
    return f'site "{site.name}" has several hosts; name one of them: {format_names(hosts)}.'


def move_host(sites: Sequence[Site], host: str, target: str) -> tuple[Site, ...]:
    """Return the sites with `host` at the site `target`, whether or not it existed."""
    moved = []
    for site in sites:
        hosts = tuple(name for name in site.hosts if name != host)
        if site.name == target:
            hosts = (host, *hosts)
        moved.append(replace(site, hosts=hosts))
    return tuple(moved)


def place_server(
    sites: tuple[Site, ...], name: str, workers: Collection[str], *loc: str | int
) -> tuple[tuple[Site, ...], str]:
    """Return the sites and the host of the server `name`, which is a host or a site.

    A site stands for its only host that is not a worker. If it has only workers, the host "server" joins them.

    Args:
        sites: All sites.
        name: The name in the file.
        workers: The listed workers. If there are none, hosts such as "w1" count as workers.
        loc: Location of `name`, for errors.
    """
    if name in list_hosts(sites):
        return sites, name
    site = next((site for site in sites if site.name == name), None)
    if site is None:
        raise field_error(format_unknown_host(name, sites), *loc)
    if workers:
        spare = [host for host in site.hosts if host not in workers]
    else:
        spare = [host for host in site.hosts if not is_worker_name(host)]
    if SERVER in spare:
        return sites, SERVER
    if len(spare) > 1:
        raise field_error(format_ambiguous_site(site, spare), *loc)
    if spare:
        return sites, spare[0]
    return move_host(sites, SERVER, name), SERVER


def select_workers(sites: Sequence[Site], names: Sequence[str], servers: Collection[str]) -> tuple[str, ...]:
    """Return the workers of a list in which a site stands for its hosts, except `servers`."""
    groups = {site.name: [host for host in site.hosts if host not in servers] for site in sites}
    groups |= {host: [host] for host in list_hosts(sites)}
    workers: dict[str, None] = {}
    issues = []
    for index, name in enumerate(names):
        if name not in groups:
            issues.append((("workers", index), format_unknown_host(name, sites)))
        elif not groups[name]:
            issues.append((("workers", index), f'site "{name}" has no host that could train; add one.'))
        for host in groups.get(name, ()):
            if host in workers:
                issues.append((("workers", index), f'duplicate worker "{host}".'))
            workers[host] = None
    raise_issues(issues)
    return tuple(workers)


def replace_workers(
    sites: tuple[Site, ...], counts: int | Mapping[str, int], servers: Collection[str], named: Collection[str]
) -> tuple[tuple[Site, ...], tuple[str, ...]]:
    """Return the sites with other numbers of workers, and those workers, which are called w1, w2 and so on.

    Args:
        sites: All sites.
        counts: The number of workers by site, or a total to spread over the sites that have workers.
        servers: Hosts that remain, and do not train.
        named: Hosts to which other keys refer. They also remain, unless they have a worker's name.
    """
    kept = {*servers, *(host for host in named if not is_worker_name(host))}
    present = tuple(host for host in list_hosts(sites) if host not in kept)
    names = tuple(site.name for site in sites)
    if counts == len(present):
        return sites, present
    if isinstance(counts, int):
        staffed = tuple(site.name for site in sites if not kept.issuperset(site.hosts))
        counts = assign_round_robin(staffed or names, counts)
    unknown = [name for name in counts if name not in names]
    raise_issues((("workers", name), format_unknown(name, "a site of this network", names)) for name in unknown)

    free_names = (f"w{number}" for number in count(1) if f"w{number}" not in kept)
    added = {name: [next(free_names) for _ in range(number)] for name, number in counts.items()}
    placed = []
    for site in sites:
        remaining = [host for host in site.hosts if host in kept]
        placed.append(replace(site, hosts=(*remaining, *added.get(site.name, ()))))
    return tuple(placed), tuple(host for hosts in added.values() for host in hosts)
