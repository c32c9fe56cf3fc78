"""Choice of the Mininet importer's version for an experiment that has stored runs."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from pathlib import Path

from testbed.network.controller import Controller
from testbed.network.model import Network
from testbed.record.run_dir import RunDir
from testbed.spec.engines import ENGINES
from testbed.spec.loader.sweep import Sweep
from testbed.spec.network.importer_version import LATEST_VERSION, use_default_version
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import RunSpec


def parse_as_stored(parse: Callable[[], Sweep], results: Path | None) -> Sweep:
    """Parse an experiment with the latest importer, unless its stored runs have a network from an earlier one.

    Raises:
        SpecError: If the experiment is invalid.
    """
    with use_default_version(LATEST_VERSION) as default:
        try:
            sweep = parse()
        except SpecError as error:  # for example, a worker that the file names is now the server
            if results and default.is_used and (earlier := _parse_with_earlier_version(parse, results, None)):
                return earlier
            if change := _find_breaking_change(parse, default.change):
                explanation = replace(error.diagnostics[-1], message=change)
                raise SpecError([*error.diagnostics, explanation]) from None
            raise
    if results and default.is_used and _list_stored_networks(sweep, results).keys() - {LATEST_VERSION}:
        return _parse_with_earlier_version(parse, results, sweep) or sweep
    return sweep


def _find_breaking_change(parse: Callable[[], Sweep], change: str) -> str:
    """Return the change of the importer that made an experiment invalid, if any. `change` is the newest candidate."""
    for version in range(LATEST_VERSION - 1, 0, -1):
        if not change:
            break
        with use_default_version(version) as default, suppress(SpecError):
            parse()
            return change
        change = default.change
    return ""


def _parse_with_earlier_version(parse: Callable[[], Sweep], results: Path, latest: Sweep | None) -> Sweep | None:
    """Return the experiment as an earlier importer reads it, if a stored run needs that importer."""
    if not results.is_dir():
        return None
    for version in range(LATEST_VERSION - 1, 0, -1):
        if latest is not None and not _list_dependent_networks(latest, results, version, latest):
            continue
        with use_default_version(version), suppress(SpecError):
            sweep = parse()
            if _list_networks(sweep) & _list_dependent_networks(sweep, results, version, latest):
                return sweep
    return None


def _list_dependent_networks(sweep: Sweep, results: Path, version: int, latest: Sweep | None) -> set[Network]:
    """Return the stored networks that need a version of the importer. `latest` is the result of the latest one."""
    stored = _list_stored_networks(sweep, results)
    networks = stored.get(version, set())
    if version == 1:  # it also places data differently, so an equal network is not enough
        return networks if len(stored) == 1 else set()
    if latest is None:
        return networks
    return networks - _list_networks(latest)


def _list_networks(sweep: Sweep) -> set[Network]:
    """Return the networks of an experiment that come from scripts, as its runs would store them."""
    networks = {id(run.network): run.network for run in sweep.runs}
    return {_strip(network) for network in networks.values() if network.script}


def _list_stored_networks(sweep: Sweep, results: Path) -> dict[int, set[Network]]:
    """Return the networks of finished runs and trials, by the version of the importer."""
    networks: dict[int, set[Network]] = {}
    for run in sample_stored_runs(sweep, results):
        version = run.network.script.version if run.network.script else 1
        networks.setdefault(version, set()).add(_strip(run.network))
    return networks


def sample_stored_runs(sweep: Sweep, results: Path) -> list[RunSpec]:
    """Return one finished run or trial of each configuration.

    Results on other engines count only if the experiment has none on its own.
    """
    for name in (sweep.name, sweep.tuning_dir, *(f"{sweep.tuning_dir}-{engine}" for engine in ENGINES)):
        markers = chain.from_iterable((results / name).glob(f"{'*/' * depth}seed=*/DONE") for depth in range(1, 5))
        one_per_configuration = {marker.parents[2]: marker.parent for marker in sorted(markers)}
        if runs := list(filter(None, (RunDir(path).spec.read() for path in one_per_configuration.values()))):
            return runs
    return []


def _strip(network: Network) -> Network:
    """Remove the names, the caveats and the locations of files, which may change while the runs stay valid."""
    controller = None
    if network.controller is not None:
        controller = Controller((), static_arp=network.controller.static_arp)
    return replace(network, name="", script=None, controller=controller)
