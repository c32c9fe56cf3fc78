"""What the rest of an experiment file says about the reading of a table: its task, and the sites that train on it."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from testbed.spec.catalogue import Catalogue, Workers
from testbed.spec.metric import CLASSIFICATION_METRICS
from testbed.spec.network.topology import parse_topology
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.table_reference import TableReference, is_table

_CLASS_METRICS = ("accuracy", "train_accuracy", "worst", "personal", *CLASSIFICATION_METRICS)


def find_implied_task(content: Mapping[str, Any], catalogue: Catalogue) -> str:
    """Return the task that the settings of an experiment imply, if any. They have not been validated yet."""
    workload, horizon = content.get("workload"), content.get("horizon")
    if not isinstance(workload, dict):
        return ""
    if workload.get("task") in ("classification", "regression"):
        return str(workload["task"])
    target = horizon.get("target") if isinstance(horizon, dict) else None
    names = list(target) if isinstance(target, dict) else ["accuracy"] if target else []
    metrics = workload.get("metrics")
    names += metrics if isinstance(metrics, list) else [metrics]
    has_class_metric = any(str(name).lower() in _CLASS_METRICS for name in names)
    if has_class_metric or "positive_class" in workload or catalogue.is_class_loss(str(workload.get("loss"))):
        return "classification"
    return ""


def list_swept_workers(cells: Sequence[Document], network_dirs: tuple[Path, ...], base_dir: Path) -> list[Workers]:
    """Return the workers of each configuration of a sweep; none if it has only one."""
    workers: list[Workers] = []
    for cell in cells if len(cells) > 1 else ():
        with suppress(ValueError, SpecError):  # an invalid network is reported with its configuration
            workers.append(parse_topology(cell.value.get("network"), network_dirs, base_dir).network.worker_locations)
    return workers


def find_partial_files(datasets: Sequence[str], catalogue: Catalogue) -> str:
    """Return an error message if one configuration of a sweep omits files of another, and with them its test rows."""
    tables = {name: TableReference.parse(name) for name in datasets if is_table(name)}
    if len(tables) < 2:
        return ""
    files = {
        name: catalogue.list_table_files(table) for name, table in tables.items() if not isinstance(table.test, str)
    }
    for part, (train, test) in files.items():
        for whole, (all_train, all_test) in files.items():
            omitted = set(all_train.values()).difference(train.values())
            is_part = omitted and set(train.values()) <= set(all_train.values())
            has_same_test = test and set(test.values()) == set(all_test.values())
            if is_part and not has_same_test and tables[part].labels == tables[whole].labels:
                problem = f"only some configurations have {min(omitted)}, so their test sets would differ"
                fix = 'give all of them the same "files", and sweep "network.workers" to leave a site out of training'
                return f'{problem}; {fix}, or give them the same "test" files.'
    return ""
