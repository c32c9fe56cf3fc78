"""Choice of the order in which data such as `client_2` and `client_10` is given to the workers.

The order is numeric. A run records this only if sorting the names as text, as earlier versions did, would differ.
"""

from dataclasses import replace
from functools import partial

from testbed.spec.loader.sweep import Sweep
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
            section = config.experiment.workload.with_numeric_order()
            configs[index] = replace(config, experiment=config.experiment.model_copy(update={"workload": section}))
    return replace(sweep, configs=tuple(configs))
