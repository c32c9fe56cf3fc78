"""Differences between two run specs, in the notation of experiment files.

Settings that cannot change any recorded result are ignored.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from testbed.record.provenance.user_code import with_paths_of
from testbed.spec.metric import METRICS
from testbed.spec.run import Fidelity, FlowModel, RunSpec
from testbed.spec.serialisation import to_plain
from testbed.spec.throughput import COMPRESSION_METHODS

MOST = 3
"""differences that a message lists; the rest are only counted."""
LONGEST = 8
"""list items that a message shows."""
_UNITS = {
    "RATE": ("rate", "aggregation", *COMPRESSION_METHODS),
    "DURATION": (
        "delay", "step", "base", "time", "evaluate_every", "at", "lasts", "on", "off", "round_trip", "flap", "period",
        "every", "last", "day",
    ),
    "SIZE": ("queue", "buffer", "payload", "size", "memory"),
    "SHARE": ("loss", "goodput"),
}  # fmt: skip
"""Keys by the kind of quantity they hold, as named in `testbed.spec.parsing.units`."""
_SECTIONS = {"tcp": "network.tcp", "events": "network.events", "traffic": "network.traffic", "container": "workers"}
"""Section of an experiment file for each part that `RunSpec` keeps outside the network."""
_VALUES = ": other values in the file"
_PASSED_OVER = ("forward", "backward", "numbers", "hyper")
"""Levels of a `RunSpec` that experiment files do not have."""


class Change(NamedTuple):
    """A setting that differs between two runs."""

    name: str
    """the key's full path in an experiment file."""
    old: str
    new: str
    """Both are empty where the values of a data file differ."""

    def __str__(self) -> str:
        return f"{self.name}: {self.old} -> {self.new}" if self.old or self.new else f"{self.name}{_VALUES}"


def differences(old: RunSpec, new: RunSpec) -> list[str]:
    """List what differs, like ["workload.lr: 0.1 -> 0.05"]; empty if both runs give the same results."""
    return [str(change) for change in changed_settings(old, new)]


def changed_settings(old: RunSpec, new: RunSpec) -> list[Change]:
    """List the settings that differ; empty if both runs give the same results.

    `old` is the earlier run. The folder of the user's own files is ignored, as their content is compared by
    `testbed.record.provenance.collect`; so are the names of sites.
    """
    if old == new:
        return []
    old, new = with_site_names_of(old, new), with_paths_of(new, old)
    if _no_stricter(new, old):
        new = replace(new, fidelity=old.fidelity)
    before, after = (to_plain(_relevant(run)) for run in (old, new))
    shapes = (old.workload.payload_shapes, new.workload.payload_shapes)
    if None in shapes or old.workload.payload != new.workload.payload:  # not recorded, or implied by the payload
        del before["workload"]["payload_shapes"], after["workload"]["payload_shapes"]
    if len(old.network.workers) != len(new.network.workers):  # the rest of the network follows from it
        before["network"], after["network"] = ({"workers": len(run.network.workers)} for run in (old, new))
    elif old.network.hosts != new.network.hosts:
        before["network"], after["network"] = ({"hosts": list(run.network.hosts)} for run in (old, new))
    return list(dict.fromkeys(_compare(before, after, ())))


def site_name_differences(old: RunSpec, new: RunSpec) -> list[str]:
    """["names of sites"] if the same sites have other names, and so their ports in the records; else empty."""
    return [] if with_site_names_of(old, new) is old else ["names of sites"]


def from_data_file(difference: str) -> bool:
    """Whether the value comes from a data file, which another version of the project may have parsed differently."""
    return difference.endswith(_VALUES)


def with_site_names_of(run: RunSpec, like: RunSpec) -> RunSpec:
    """Return the run with the site names of another, if both have the same hosts at the same sites."""
    sites, others = run.network.sites, like.network.sites
    names = {site.name: other.name for site, other in zip(sites, others, strict=False)}
    if [site.hosts for site in sites] != [site.hosts for site in others] or all(a == b for a, b in names.items()):
        return run
    network = replace(
        run.network,
        sites=tuple(replace(site, name=names[site.name]) for site in sites),
        links=tuple(replace(link, a=names[link.a], b=names[link.b]) for link in run.network.links),
    )
    events = tuple(replace(event, links=tuple((names[a], names[b]) for a, b in event.links)) for event in run.events)
    return replace(run, network=network, events=events)


def summary(items: list[str]) -> str:
    """Join the first few differences, and count the rest."""
    more = len(items) - MOST
    return "; ".join(items[:MOST]) + (f"; and {more} more" if more > 0 else "")


def _relevant(run: RunSpec) -> RunSpec:
    """Drop what cannot affect the results: names, and settings that only the analysis uses.

    The target matters only to a run that ends there; all others go on to the horizon. An algorithm's own learning
    rate is in the workload, too.
    """
    horizon = run.horizon if run.horizon.until_target else replace(run.horizon, target=0.0, metric="", sustain=1)
    return replace(
        run,
        experiment="",
        algorithm=replace(run.algorithm, lr=None),
        network=replace(run.network, name=""),
        compute=replace(run.compute, profile=""),
        horizon=horizon,
        torch=replace(run.torch, processes=None),
        sim=run.sim if run.engine == "sim" else FlowModel(),
        fidelity=run.fidelity if run.engine != "sim" else Fidelity(),
    )


def _no_stricter(new: RunSpec, old: RunSpec) -> bool:
    """Whether a network that met the fidelity limits of the older run meets those of the newer one, too."""
    now, before = new.fidelity, old.fidelity
    return now.round_trip >= before.round_trip and now.goodput >= before.goodput and now.flows <= before.flows


def _compare(old: Any, new: Any, place: tuple[str, ...]) -> Iterator[Change]:
    """Compare recursively; lists of different lengths are reported as a whole."""
    if old == new:
        return
    if place[-1:] in (("steps",), ("trace",)):  # content of the files that the key `trace` names, in both sections
        yield Change(_key((*place[:-1], "trace")), "", "")
    elif isinstance(old, Mapping) and isinstance(new, Mapping):
        for key in dict.fromkeys((*old, *new)):
            if key == "target" and "metric" in old:
                yield from _compare_targets(old, new, place)
            elif not (key == "metric" and "target" in old):
                yield from _compare(old.get(key), new.get(key), (*place, str(key)))
    elif _is_nested(old) and _is_nested(new) and len(old) == len(new):
        for before, after in zip(old, new, strict=True):
            yield from _compare(before, after, place)
    else:
        yield Change(_key(place), _shown(old, place), _shown(new, place))


def _compare_targets(old: Mapping[str, Any], new: Mapping[str, Any], place: tuple[str, ...]) -> Iterator[Change]:
    before, after = (METRICS[it["metric"]].goal(it["target"]) if it["metric"] else "" for it in (old, new))
    if before and after and before != after:
        yield Change(_key((*place, "target")), before, after)


def _is_nested(value: Any) -> bool:
    return isinstance(value, list) and any(isinstance(item, (Mapping, list)) for item in value)


def _key(place: tuple[str, ...]) -> str:
    """The key's full path in an experiment file: "network.links.rate"."""
    first, *rest = place
    return ".".join([_SECTIONS.get(first, first), *(name for name in rest if name not in _PASSED_OVER)])


def _shown(value: Any, place: tuple[str, ...]) -> str:
    """Format a value as an experiment file has it."""
    if value is None:
        return "nothing"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, (int, float)):
        return _quantity(value, next((kind for kind, keys in _UNITS.items() if place[-1] in keys), ""))
    if isinstance(value, list):
        if _is_nested(value):
            return f"list of {len(value)}"
        more = ", ..." if len(value) > LONGEST else ""
        return f"[{', '.join(_shown(item, place) for item in value[:LONGEST])}{more}]"
    if isinstance(value, Mapping):
        return f"{{{', '.join(f'{key}: {_shown(item, (*place, key))}' for key, item in value.items())}}}"
    return str(value)


def _quantity(value: float, kind: str) -> str:
    """Format a number with its unit, if it has one."""
    if not kind or not math.isfinite(value):
        return f"{value:.12g}"
    from testbed.spec.parsing import units  # imports pydantic, which takes guests too long

    return units.format_quantity(value, getattr(units, kind))
