"""The workload in words: data, model, optimiser, and what the model stands in for."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

from testbed.spec.run import Partition, Workload

PARTITIONS = {
    "dirichlet": "Dirichlet {:g}",
    "shards": "{:g} shards per worker",
    "classes": "{:g} classes per worker",
    "quantity": "lognormal amounts, sigma {:g}",
}
MOST_NAMED = 3
"""algorithms that are named with a learning rate of theirs."""


def partition_in_words(partition: Partition, by: str = "worker") -> str:
    """For example "iid", "Dirichlet 0.1", "2 classes per worker"."""
    if isinstance(partition, str):
        words = {"natural": "split by origin", "contiguous": "contiguous pieces"}.get(partition, partition)
    else:
        ((kind, amount),) = partition.items()
        words = PARTITIONS[kind].format(amount)
        words = words.replace("shards", "shard").replace("classes", "class") if amount == 1 else words
    if by == "worker":
        return words
    return words.replace("per worker", "per site") if "per worker" in words else f"{words}, by site"


def shown_name(name: str) -> str:
    """Return the name of a data set or model for display; a user's own file without its folder."""
    return name.rpartition("/")[2]


def rates_in_words(load: Workload, rates: Mapping[str, float]) -> str:
    """For example "lr 0.1", or "lr 0.1 (ssgd, fedavg), 0.05 (nbsync)" where algorithms have rates of their own.

    If the commonest rate has more than `MOST_NAMED` algorithms, it is that of the "others".
    """
    if len(set(rates.values())) < 2:
        return f"lr {next(iter(rates.values()), load.lr):g}"
    by_rate: dict[float, list[str]] = {}
    for label, rate in rates.items():
        by_rate.setdefault(rate, []).append(label)
    commonest = max(by_rate, key=lambda rate: len(by_rate[rate]))
    if len(by_rate[commonest]) > MOST_NAMED:
        del by_rate[commonest]  # the others come last
        by_rate[commonest] = ["others"]
    return "lr " + ", ".join(f"{rate:g} ({', '.join(labels)})" for rate, labels in by_rate.items())


def task_in_words(load: Workload) -> str:
    """For example "digits (iid), mlp, batch 32"."""
    split = partition_in_words(load.partition, load.partition_by)
    return f"{shown_name(load.data)} ({split}), {shown_name(load.model)}, batch {load.batch}"


def learning_in_words(load: Workload, rates: Mapping[str, float] = MappingProxyType({})) -> str:
    """For example "digits (iid), mlp, batch 32, lr 0.1, momentum 0.9"; `rates` are the algorithms' own."""
    what = f"{task_in_words(load)}, {rates_in_words(load, rates)}"
    if load.lr_warm_up:
        what += f", warm-up over {load.lr_warm_up:,} samples"
    if load.lr_cosine:
        what += f", cosine over {load.lr_cosine:,} samples"
    what += "".join(f", x{factor:g} from {samples:,} samples" for samples, factor in load.lr_drops)
    what += f", {load.optimiser}" if load.optimiser != "sgd" else ""
    what += f", momentum {load.momentum:g}" if load.momentum else ""
    what += f", weight decay {load.weight_decay:g}" if load.weight_decay else ""
    what += f", gradients clipped at {load.clip:g}" if load.clip else ""
    share = f"{100 * load.validation:g} %"
    return what + (f"; evaluated on {share} of the training data, held out" if load.validation else "")


def stand_in_in_words(load: Workload) -> str:
    """Say which payload stands in for the trained model on the network; empty where the model itself is sent."""
    if load.payload is None:
        return ""
    words = f"STAND-IN: {shown_name(load.model)} is trained, but weighs {load.payload / 1e6:.4g} MB on the network"
    if load.scale != 1:
        words += f"; to run faster, its payload and all rates were divided by {1 / load.scale:.4g}"
    return words
