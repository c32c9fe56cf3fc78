"""Choice of the Mininet importer's version for an experiment that has stored runs."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from pathlib import Path

from testbed.network.model import Network
from testbed.record.run_dir import RunDir
from testbed.spec.engines import ENGINES
from testbed.spec.importers.mininet.version import LATEST_VERSION, use_default_version
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.sweep import Sweep


def parse_as_stored(parse: Callable[[], Sweep], results: Path) -> Sweep:
    """Parse an experiment with the latest importer, unless its stored runs have a network from the first.

    Raises:
        SpecError: If the experiment is invalid.
    """
    with use_default_version(LATEST_VERSION) as default:
        try:
            sweep = parse()
        except SpecError:  # for example, a worker that the file names is now the server
            if default.is_used and (earlier := _parse_with_first_version(parse, results)):
                return earlier
            raise
    if default.is_used and _list_earlier_networks(sweep, results):
        return _parse_with_first_version(parse, results) or sweep
    return sweep


def _parse_with_first_version(parse: Callable[[], Sweep], results: Path) -> Sweep | None:
    """Return the experiment as the first importer reads it, if that reproduces the network of a stored run."""
    if not results.is_dir():
        return None
    with use_default_version(1), suppress(SpecError):
        sweep = parse()
        networks = (config.experiment.network.network for config in sweep.configs)
        if {_strip(network) for network in networks if network.script} & _list_earlier_networks(sweep, results):
            return sweep
    return None


def _list_earlier_networks(sweep: Sweep, results: Path) -> set[Network]:
    """Return the networks of finished runs and trials, or none if any is from the latest importer.

    Results on other engines count only if the experiment has none on its own.
    """
    for name in (sweep.name, sweep.tuning_dir, *(f"{sweep.tuning_dir}-{engine}" for engine in ENGINES)):
        markers = chain.from_iterable((results / name).glob(f"{'*/' * depth}seed=*/DONE") for depth in range(1, 5))
        one_per_configuration = {marker.parents[2]: marker.parent for marker in sorted(markers)}
        networks = set()
        for run in filter(None, (RunDir(path).spec.read() for path in one_per_configuration.values())):
            if run.network.script and run.network.script.version == LATEST_VERSION:
                return set()
            networks.add(_strip(run.network))
        if networks:
            return networks
    return set()


def _strip(network: Network) -> Network:
    return replace(network, name="", script=None)
