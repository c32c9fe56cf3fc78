"""Experiments that run only some of a file's algorithms, or other ones, with the file's tuning budget."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from testbed.spec.search.planning import ALL_ALGORITHMS

if TYPE_CHECKING:
    from testbed.spec.loader.sweep import Sweep


def build_subset(sections: Mapping[str, Any], build: Callable[[Mapping[str, Any]], Sweep]) -> Sweep:
    """Build an experiment from `sections`, without the parts of `tune.space` that apply to none of its algorithms."""
    tune = sections.get("tune") or {}
    if not tune.get("space"):
        return build(sections)
    searches = build({**sections, "tune": {**tune, "space": {}}}).first.searches
    searched = {key for search in searches.values() for key in search.space}
    space = {label: values for label, values in tune["space"].items() if label in searches}
    shared = tune["space"].get(ALL_ALGORITHMS, {})
    space[ALL_ALGORITHMS] = {key: values for key, values in shared.items() if key in searched}
    return build({**sections, "tune": {**tune, "space": space}})
