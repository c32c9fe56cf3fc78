"""Choice of the order in which data such as `client_2` and `client_10` is given to the workers.

The order is numeric. A run records this only if sorting the names as text, as earlier versions did, would differ.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

from testbed.runner.importer_version import sample_stored_runs
from testbed.spec.loader.sweep import Sweep, SweepConfig
from testbed.workload.partition.shards import find_placement


def use_numeric_order(sweep: Sweep) -> Sweep:
    """Select the numeric order in each configuration whose placement it changes."""
    configs = list(sweep.configs)
    for index, config in enumerate(configs):
        if config.experiment.workload.partition != "natural":
            continue
        workload = config.experiment.workload.to_workload()
        locations = config.experiment.network.network.worker_locations
        place = partial(find_placement, locations=locations, match_words=False)  # stored specs must remain equal
        if place(replace(workload, numeric_order=True)) != place(workload):
            configs[index] = _set_order(config, numeric=True)
    return replace(sweep, configs=tuple(configs))


def keep_stored_order(sweep: Sweep, results: Path) -> Sweep:
    """Sort the names as text if the experiment's stored runs did, so that they resume and new runs match them."""
    affected = set()
    for config in (sweep.whole or sweep).configs:
        workload = config.experiment.workload
        if workload.to_workload().numeric_order:
            affected.add((Path(workload.data).name, config.experiment.network.network.workers))
    if not affected:
        return sweep
    orders = {
        run.workload.numeric_order
        for run in sample_stored_runs(sweep, results)
        if run.workload.partition == "natural" and (Path(run.workload.data).name, run.network.workers) in affected
    }
    return _use_text_order(sweep) if orders == {False} else sweep


def _use_text_order(sweep: Sweep) -> Sweep:
    configs = tuple(_set_order(config, numeric=False) for config in sweep.configs)
    return replace(sweep, configs=configs, whole=sweep.whole and _use_text_order(sweep.whole))


def _set_order(config: SweepConfig, *, numeric: bool) -> SweepConfig:
    workload = config.experiment.workload.with_order(numeric=numeric)
    return replace(config, experiment=config.experiment.model_copy(update={"workload": workload}))
