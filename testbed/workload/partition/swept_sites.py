"""The sites of a table that have workers only in other configurations of a sweep."""

from collections.abc import Callable
from dataclasses import replace

from testbed.spec.table_reference import TableReference, is_table
from testbed.workload.datasets.registry import check_custom_dataset, get_dataset_info
from testbed.workload.partition.placement import Locations, match_groups


def omit_idle_sites(data: str, workers: Locations, list_swept_workers: Callable[[], list[Locations]]) -> str:
    """Return the name of a table without the training rows of the sites that have workers only in other networks."""
    if not is_table(data) or not (info := get_dataset_info(data)).per_site:
        return data

    def find_placed(locations: Locations) -> set[str]:
        ranks = match_groups(info.group_names, locations, per_site=True)
        return {name for name, owners in zip(info.group_names, ranks, strict=True) if owners}

    if not 0 < len(placed := find_placed(workers)) < len(info.group_names):
        return data
    if not (idle := set().union(*map(find_placed, list_swept_workers())) - placed):
        return data
    name = str(replace(TableReference.parse(data), idle=sorted(idle)))
    if problem := check_custom_dataset(name):
        raise ValueError(problem)
    return name
