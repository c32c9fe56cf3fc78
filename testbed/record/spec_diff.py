"""Differences between two run specs, in the notation of experiment files.

Settings that cannot change any recorded result are ignored.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, NamedTuple

from testbed.network.default_queues import clear_outer_rtts
from testbed.record.provenance.user_code import align_paths
from testbed.spec.engines import ENGINES
from testbed.spec.hidden_values import mask_differences
from testbed.spec.horizon import GROWING, NO_TARGET, OPEN_TIME, Horizon
from testbed.spec.metric import METRICS, PERSONAL
from testbed.spec.parsing.key_aliases import PREFERRED_KEYS
from testbed.spec.run import FailureModel, FidelityConfig, FlowModel, RunSpec
from testbed.spec.shown_settings import serialise_settings
from testbed.spec.table_reference import TableReference, is_table
from testbed.spec.throughput import COMPRESSION_METHODS
from testbed.spec.training import TrainingTraits
lazy from testbed.spec.parsing import units

MAX_CHANGES = 3
"""Maximum number of differences listed in a message."""
MAX_LIST_ITEMS = 8
"""Maximum number of list items shown in a message."""
_UNITS = {
    "RATE": ("rate", "up_rate", "connection_bandwidth", "throughput", "aggregation", *COMPRESSION_METHODS),
    "DURATION": (
        "delay", "step", "base", "time", "evaluate_every", "at", "lasts", "on", "off", "round_trip", "flap", "period",
        "every", "last", "day", "mttf", "mttr", "after", "duration", "failure_timeout", "nat_timeout", "per_message",
    ),
    "SIZE": ("queue", "ecn_threshold", "buffer", "payload", "size", "memory"),
    "SHARE": ("loss", "goodput"),
}  # fmt: skip
"""Spec keys grouped by quantity type; see `testbed.spec.parsing.units`."""
_SECTIONS = {
    "tcp": "network.tcp",
    "events": "network.events",
    "traffic": "network.traffic",
    "container": "workers",
    "failure_model": "failures",
    "same_start": "fair (the same start)",
}
"""Mapping from `RunSpec` field names to experiment file keys, where the two differ."""
_HIDDEN_LEVELS = ("forward", "backward", "numbers", "hyper", "churn")
"""Nesting levels of `RunSpec` that do not appear in experiment files."""


class Change(NamedTuple):
    """A setting that differs between two runs."""

    name: str
    """Dotted key in the experiment file."""
    old: str
    new: str
    """Formatted new value. `old` and `new` are both empty if the contents of a data file differ."""

    def __str__(self) -> str:
        if not (self.old or self.new):
            return f"{self.name}: file contents differ"
        return f"{self.name}: {self.old} -> {self.new}"


def diff_specs(old: RunSpec, new: RunSpec) -> list[str]:
    """Format the settings that differ, e.g. ["workload.lr: 0.1 -> 0.05"]."""
    return [str(change) for change in find_changes(old, new)]


def find_changes(old: RunSpec, new: RunSpec) -> list[Change]:
    """Return the settings that differ between two runs and can affect their results.

    Site names and the locations of user files are ignored. `testbed.record.provenance.collect` compares file contents.
    """
    if old == new:
        return []
    old, new = mask_differences(old, new)
    old, new = align_site_names(old, new), align_paths(new, old)
    if _is_no_stricter(new, old):
        new = replace(new, fidelity=old.fidelity)
    if set(new.workload.metrics) <= set(old.workload.metrics):  # the stored run has all the requested outputs
        new = replace(new, workload=replace(new.workload, metrics=old.workload.metrics))
    if not new.workload.save_model:
        new = replace(new, workload=replace(new.workload, save_model=old.workload.save_model))
    before, after = (serialise_settings(_normalise(run)) for run in (old, new))
    for spec, run in ((before, old), (after, new)):
        spec["workload"]["metrics"] = [f"{metric.name} {metric.function}".strip() for metric in run.workload.metrics]
    has_limits = old.workload.limits and new.workload.limits
    for spec, run in ((before, old), (after, new)):
        if (old.horizon.limits != new.horizon.limits and not run.workload.validation) or not has_limits:
            spec["workload"].pop("limits", None)  # another key shows the change
        spec["same_start"] = run.same_start
        spec["horizon"].setdefault("target", NO_TARGET)
        _hide_derived_keys(spec["horizon"])
    if old.horizon.is_growing != new.horizon.is_growing:
        for spec, run in ((before, old), (after, new)):
            spec["horizon"]["evaluate_every"] = _format_interval(run.horizon)
    if old.max_samples != new.max_samples:
        _restore_epochs(before, after, old.horizon.epochs, new.horizon.epochs)
    shapes = (old.workload.payload_shapes, new.workload.payload_shapes)
    if None in shapes or old.workload.payload != new.workload.payload:  # not recorded, or implied by the payload
        del before["workload"]["payload_shapes"], after["workload"]["payload_shapes"]
    if len(old.network.workers) != len(new.network.workers):  # implies all other network changes
        before["network"], after["network"] = ({"workers": len(run.network.workers)} for run in (old, new))
    elif old.network.hosts != new.network.hosts:
        before["network"], after["network"] = ({"hosts": list(run.network.hosts)} for run in (old, new))
    changes = [_attribute_to_entry(old, new, change) for change in dict.fromkeys(_compare(before, after, ()))]
    intervals = (_format_interval(old.horizon), _format_interval(new.horizon))
    if not changes and intervals[0] != intervals[1]:  # no other setting explains it
        changes.append(Change("horizon.evaluate_every", *intervals))
    return _attribute_to_personal_target(old, new, changes)


def _format_interval(horizon: Horizon) -> str:
    first = _format_quantity(horizon.evaluate_every, "DURATION")
    if not horizon.is_growing:
        return first
    if not horizon.max_interval:
        return f"growing from {first}"
    return f"growing from {first} to {_format_quantity(horizon.max_interval, 'DURATION')}"


def _attribute_to_entry(old: RunSpec, new: RunSpec, change: Change) -> Change:
    """Name the key of the algorithm's entry if it overrides the workload's in either run."""
    section, _, key = change.name.partition(".")
    key = "sgd_momentum" if key == "momentum" else key
    if section != "workload" or not any(key in run.algorithm.overrides for run in (old, new)):
        return change
    return change._replace(name=f"algorithms.{new.algorithm.label}.{key}")


def _attribute_to_personal_target(old: RunSpec, new: RunSpec, changes: list[Change]) -> list[Change]:
    """Report a switch to or from a personal target as such, instead of the settings that it implies."""
    horizons = (old.horizon, new.horizon)
    implied = ("horizon.target", "horizon.metric", "horizon.score", "workload.metrics")
    others = [change for change in changes if change.name not in implied]
    if others == changes or [horizon.metric for horizon in horizons].count(PERSONAL.name) != 1:
        return changes
    targets = []
    for horizon in horizons:
        metric = METRICS[horizon.metric]
        if horizon.has_target:
            targets.append(f"{{{metric.name}: {metric.format_value(horizon.target)}}}")
        else:
            targets.append(f"none (ranked by {metric.name})")
    return [Change("horizon.target", *targets), *others]


def _restore_epochs(before: dict[str, Any], after: dict[str, Any], old: float | None, new: float | None) -> None:
    """Replace the sample limits of two serialised specs by their cause: the epochs, or else the size of the data."""
    for spec, epochs in ((before, old), (after, new)):
        if not epochs:
            continue
        size = spec["horizon"].pop("samples") / epochs
        spec["horizon"]["epochs"] = epochs
        if old == new:
            spec["workload"]["data (training samples)"] = round(size)


def _hide_derived_keys(horizon: dict[str, Any]) -> None:
    """Remove the keys of a serialised horizon that its file omits, as they follow from other settings."""
    open_end = horizon.pop("open_end", "")
    if open_end and horizon["time"] == OPEN_TIME:
        del horizon["time"]
    if horizon.pop("max_interval", 0.0) or open_end == GROWING:
        del horizon["evaluate_every"]


def diff_site_names(old: RunSpec, new: RunSpec) -> list[str]:
    """Return ["site names"] if sites, and hence the recorded ports, were renamed; otherwise an empty list."""
    return [] if align_site_names(old, new) is old else ["site names"]


def align_site_names(run: RunSpec, reference: RunSpec) -> RunSpec:
    """Return `run` with the site names of `reference`, provided that both group their hosts identically."""
    sites, ref_sites = run.network.sites, reference.network.sites
    names = {site.name: other.name for site, other in zip(sites, ref_sites, strict=False)}
    if [site.hosts for site in sites] != [site.hosts for site in ref_sites] or all(a == b for a, b in names.items()):
        return run
    network = replace(
        run.network,
        sites=tuple(replace(site, name=names[site.name]) for site in sites),
        links=tuple(replace(link, a=names[link.a], b=names[link.b]) for link in run.network.links),
    )
    events = tuple(replace(event, links=tuple((names[a], names[b]) for a, b in event.links)) for event in run.events)
    return replace(run, network=network, events=events)


def summarise_changes(items: list[str]) -> str:
    """Join the first few differences, and count the rest."""
    omitted = len(items) - MAX_CHANGES
    return "; ".join(items[:MAX_CHANGES]) + (f"; and {omitted} more" if omitted > 0 else "")


def _normalise(run: RunSpec) -> RunSpec:
    """Reset the settings that cannot affect results, such as names and analysis options.

    The target matters only if the run stops on reaching it. A per-algorithm learning rate is duplicated in the
    workload, and random outages follow from the seed. Default queues follow from the network and a revision.
    Only a user's controller sees a script's addresses and ports.
    """
    script = None
    if run.network.script and run.network.controller:
        script = replace(run.network.script, version=1, caveats=())
    controller = run.network.controller
    if controller is not None:  # like other files, a script's exports only make a run stale
        controller = replace(controller, project=".", exports=None)
    horizon = run.horizon if run.horizon.until_target else replace(run.horizon, target=0.0, metric="", sustain=1)
    return replace(
        run,
        experiment="",
        network=replace(clear_outer_rtts(run.network), name="", script=script, controller=controller),
        algorithm=replace(run.algorithm.without_overrides(), copied_from="", stored_traits=None),
        workload=replace(run.workload, traits=TrainingTraits()),
        compute=replace(run.compute, profile=""),
        horizon=replace(horizon, sampled_for="", epochs=None),
        failures=run.failure_model.scheduled if run.failure_model else run.failures,
        failure_model=FailureModel(churn=run.failure_model.churn if run.failure_model else ()),
        torch=replace(run.torch, processes=None, arithmetic=""),  # the arithmetic is part of the provenance
        sim=run.sim if ENGINES[run.engine].simulated else FlowModel(),
        fidelity=run.fidelity if ENGINES[run.engine].emulated else FidelityConfig(),
    )


def _is_no_stricter(new: RunSpec, old: RunSpec) -> bool:
    """Return whether the fidelity tolerances in `new` are at least as loose as in `old`."""
    after, before = new.fidelity, old.fidelity
    return after.round_trip >= before.round_trip and after.goodput >= before.goodput and after.flows <= before.flows


def _compare(old: Any, new: Any, path: tuple[str, ...]) -> Iterator[Change]:
    """Compare recursively; lists of different lengths are reported as a whole."""
    if old == new:
        return
    if path[-1:] in (("steps",), ("series",), ("trace",)):  # contents of a link or step trace
        yield Change(_format_key((*path[:-1], "trace")), "", "")
    elif path == ("algorithm", "programs", "env"):
        yield from _compare_variables(old, new, path)
    elif isinstance(old, Mapping) and isinstance(new, Mapping):
        for key in dict.fromkeys((*old, *new)):
            if key == "target" and "metric" in old:
                yield from _compare_targets(old, new, path)
            elif not (key == "metric" and "target" in old):
                yield from _compare(old.get(key), new.get(key), (*path, str(key)))
    elif _is_nested(old) and _is_nested(new) and len(old) == len(new):
        for before, after in zip(old, new, strict=True):
            yield from _compare(before, after, path)
    else:
        yield Change(_format_key(path), _format_value(old, path), _format_value(new, path))


def _compare_variables(old: list[str], new: list[str], path: tuple[str, ...]) -> Iterator[Change]:
    before = dict(entry.split("=", 1) for entry in old)
    after = dict(entry.split("=", 1) for entry in new)
    for name in before | after:
        if before.get(name) != after.get(name):
            yield Change(f"{_format_key(path)}.{name}", before.get(name, "unset"), after.get(name, "unset"))


def _compare_targets(old: Mapping[str, Any], new: Mapping[str, Any], path: tuple[str, ...]) -> Iterator[Change]:
    if old["metric"] and new["metric"]:
        before, after = (METRICS[horizon["metric"]].format_target(horizon["target"]) for horizon in (old, new))
        if before != after:
            yield Change(_format_key((*path, "target")), before, after)
        elif old["metric"] != new["metric"] and old["target"] == NO_TARGET:  # trials are selected by this metric
            yield Change("workload.metrics (the first)", METRICS[old["metric"]].name, METRICS[new["metric"]].name)


def _is_nested(value: Any) -> bool:
    return isinstance(value, list) and any(isinstance(item, (Mapping, list)) for item in value)


def _format_key(path: tuple[str, ...]) -> str:
    """Return the dotted experiment file key, e.g. "network.links.bandwidth"."""
    first, *rest = path if "hyper" in path else (PREFERRED_KEYS.get(name, name) for name in path)
    return ".".join([_SECTIONS.get(first, first), *(name for name in rest if name not in _HIDDEN_LEVELS)])


def _format_value(value: Any, path: tuple[str, ...]) -> str:
    """Format a value in experiment file notation."""
    if value is None or (value == "" and path[0] == "workload"):
        return "unset"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, (int, float)):
        return _format_quantity(value, next((kind for kind, keys in _UNITS.items() if path[-1] in keys), ""))
    if isinstance(value, list):
        if _is_nested(value):
            return f"list of {len(value)}"
        ellipsis = ", ..." if len(value) > MAX_LIST_ITEMS else ""
        return f"[{', '.join(_format_value(item, path) for item in value[:MAX_LIST_ITEMS])}{ellipsis}]"
    if isinstance(value, Mapping):
        if path == ("container",):
            limits = {key: item for key, item in value.items() if key != "image" and item is not None}
            value = {"container": value["image"] or "installed", **limits}
        return f"{{{', '.join(f'{key}: {_format_value(item, (*path, key))}' for key, item in value.items())}}}"
    if path == ("workload", "data") and is_table(value):
        return TableReference.parse(value).format_mapping()
    return str(value)


def _format_quantity(value: float, kind: str) -> str:
    """Format a number with its unit, if it has one."""
    if not kind or not math.isfinite(value):
        return f"{value:.12g}"
    return units.format_quantity(value, getattr(units, kind))
