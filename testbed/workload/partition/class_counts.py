"""Checks whether a data set can be split among workers, and counts the samples that each of them holds."""

from __future__ import annotations

from typing import Any

import numpy as np

from testbed.spec.run import Partition, RunSpec
from testbed.spec.user_code import is_user_code
from testbed.workload.datasets.base import Kind, Source, labels_of
from testbed.workload.datasets.registry import load, source
from testbed.workload.partition.shards import worker_parts
from testbed.workload.validation import after_holding_out


def partition_fault(data: str, partition: Partition, holders: int, crowd: int = 1, validation: float = 0.0) -> str:
    """Why a data set cannot be split like this among workers or sites, and the remedy.

    Empty if it can, for any seed, except that sites with `natural` parts may still get too few samples, as groups can
    be small. `crowd` is the largest number of workers that share a part, `validation` the share of samples held out.
    """
    known = source(data)
    if validation and not (known := after_holding_out(known, partition, validation)).samples:
        return f"nearly every sample of {data} is the only one of its class or group; use more data."
    if holders > known.samples:
        return f"{data} has {known.samples} samples for {holders} workers, so some get none; use fewer workers."
    least = known.samples // holders // (10 if isinstance(partition, dict) and "quantity" in partition else 2)
    if crowd > max(1, least):
        return f"a site of {crowd} workers may get fewer than {crowd} samples of {data}; use fewer workers."
    if partition == "natural":
        return _group_fault(data, known, holders)
    if isinstance(partition, str):
        return ""
    ((kind, amount),) = partition.items()
    each = int(amount)
    if kind != "quantity" and not known.rarest:
        instead = 'write "natural", "iid"' if known.groups else 'write "iid"'
        return f"{data} has no classes to split by{_class_hint(data, known)}; {instead} or {{quantity: 1.5}}."
    if kind == "shards" and holders * each > known.samples:
        fault = f"{holders} workers with {each} shards each need more than the {known.samples} samples of {data}"
        return f"{fault}; write {known.samples // holders} or less."
    return _class_fault(data, known, holders, each) if kind == "classes" else ""


def metric_fault(data: str, metric: str) -> str:
    """Why a metric is undefined for models on a data set, and the remedy; empty if it is defined."""
    if metric != "loss" and not (known := source(data)).classes:
        fault = f"{data} has no classes, so there is no {metric}{_class_hint(data, known)}"
        return f"{fault}; write a loss, like {{loss: 0.01}}."
    return ""


def _class_hint(data: str, known: Source) -> str:
    """How to get classes in a table of the user's own, as text files are often read as floats throughout."""
    if not is_user_code(data) or known.kind is not Kind.TABLE:
        return ""
    return " (its labels are floats, which means regression; convert them with labels.astype(int) to get classes)"


def _group_fault(data: str, known: Source, holders: int) -> str:
    if not known.groups:
        return f'{data} has no groups to split by; write "iid", or a mapping like {{dirichlet: 0.1}}.'
    if holders > known.groups:
        return f"{data} has {known.groups} groups, too few for {holders} workers; use fewer workers."
    return ""


def _class_fault(data: str, known: Source, holders: int, each: int) -> str:
    if each > known.classes:
        return f"{data} has {known.classes} classes, not {each}; write {known.classes} or less."
    if holders * each < known.classes:
        fault = f"{holders} workers with {each} each cannot hold all {known.classes} classes of {data}"
        return f"{fault}; write {-(-known.classes // holders)} or more."
    if -(-holders * each // known.classes) > known.rarest:
        return (
            f"{data} has too few samples of a class for {holders} workers with {each} classes each; use fewer workers."
        )
    return ""


def holdings(run: RunSpec) -> list[dict[str, Any]]:
    """Count each worker's training samples by label, as rows of the table `classes`.

    If samples have no single class, the only label is 0.
    """
    data, known = load(run.workload.data), source(run.workload.data)
    labels = labels_of(data)
    count = 1 if known.kind is Kind.TEXT else max(1, known.classes)
    return [
        {"node": worker, "label": label, "samples": int(samples)}
        for worker, part in zip(run.network.workers, worker_parts(run.workload, data, run.sites, run.seed), strict=True)
        for label, samples in enumerate(np.bincount(labels[part], minlength=count))
    ]
