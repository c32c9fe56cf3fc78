"""What it means for a partition if a loader returns other samples than those whose labels and groups are cached."""

from testbed.spec.run import Workload
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.registry import get_dataset_info

CHANGED_SAMPLES = "a later call of the loader returned other samples, or the same ones in another order"
REMEDY = "sort them, seed any generator that the loader creates, or refresh changed data with testbed data get"


def divides_by_label(workload: Workload) -> bool:
    """Return whether a workload's partition depends on the labels."""
    return not isinstance(workload.partition, str) and "quantity" not in workload.partition


def check_partition_holds(workload: Workload, changed_part: str) -> None:
    """Raise `DatasetError` if the result of `Dataset.find_changed_part` makes the partition wrong."""
    divides_by_group = workload.partition == "natural" and not get_dataset_info(workload.data).per_site
    if changed_part == "labels" and (divides_by_label(workload) or divides_by_group):
        raise DatasetError(f"{workload.data}: {CHANGED_SAMPLES}, so the partition would not hold; {REMEDY}")
