"""Descriptions of the workload: dataset, model, optimiser and payload size."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

from testbed.analysis.text.file_names import name_function
from testbed.listing import join_names
from testbed.spec.model_size import format_parameters
from testbed.spec.run import Partition, Workload
from testbed.spec.table_reference import is_table, strip_options

PARTITIONS = {
    "dirichlet": "Dirichlet {:g}",
    "shards": "{:g} shards per worker",
    "classes": "{:g} classes per worker",
    "quantity": "lognormal sizes, sigma {:g}",
}
OPTIMISER_NAMES = {"adam": "Adam", "adamw": "AdamW"}
MAX_NAMED = 3
"""Maximum number of algorithms listed with the most common learning rate."""


def describe_partition(partition: Partition, by: str = "worker") -> str:
    """Describe a data partition, such as "iid", "Dirichlet 0.1" or "2 classes per worker"."""
    if isinstance(partition, str):
        text = {"natural": "natural split", "contiguous": "contiguous chunks"}.get(partition, partition)
    else:
        ((kind, amount),) = partition.items()
        text = PARTITIONS[kind].format(amount)
        text = text.replace("shards", "shard").replace("classes", "class") if amount == 1 else text
    if by == "worker":
        return text
    return text.replace("per worker", "per site") if "per worker" in text else f"{text}, by site"


def strip_directory(name: str) -> str:
    """Strip the directory from the name of a custom dataset or model."""
    *directories, name = name.split("/")
    if is_table(name):  # omit the reading options, and keep the directory of a pattern
        name = strip_options(name)
        return "/".join([*directories[-1:], name]) if name.startswith("*") else name
    return name


def format_learning_rates(workload: Workload, rates: Mapping[str, float]) -> str:
    """Format learning rates, such as "lr 0.1" or "lr 0.1 (ssgd, fedavg), 0.05 (nbsync)".

    If more than `MAX_NAMED` algorithms share the most common rate, they are listed as "others".
    """
    return f"lr {', '.join(_list_learning_rates(workload, rates))}"


def _list_learning_rates(workload: Workload, rates: Mapping[str, float]) -> list[str]:
    if len(set(rates.values())) < 2:
        return [f"{next(iter(rates.values()), workload.lr):g}"]
    by_rate: dict[float, list[str]] = {}
    for label, rate in rates.items():
        by_rate.setdefault(rate, []).append(label)
    most_common = max(by_rate, key=lambda rate: len(by_rate[rate]))
    if len(by_rate[most_common]) > MAX_NAMED:
        del by_rate[most_common]  # reinsert at the end
        by_rate[most_common] = ["others"]
    return [f"{rate:g} ({', '.join(labels)})" for rate, labels in by_rate.items()]


def describe_model_size(workload: Workload) -> str:
    """Describe the model on the wire, such as "1B parameters in bf16 (2 GB)" or "4 GB model"; "" without a payload."""
    if workload.payload is None:
        return ""
    size = f"{workload.payload / 1e9:.4g} GB" if workload.payload >= 1e9 else f"{workload.payload / 1e6:.4g} MB"
    if workload.parameters:
        return f"{format_parameters(workload.parameters)} parameters in {workload.precision} ({size})"
    return f"{size} model"


def describe_task(workload: Workload) -> str:
    """Describe the task, such as "digits (iid), mlp, batch 32"."""
    if workload.parameters:
        return describe_model_size(workload)
    split = describe_partition(workload.partition, workload.partition_by)
    return f"{strip_directory(workload.data)} ({split}), {strip_directory(workload.model)}, batch {workload.batch}"


def describe_training(
    workload: Workload, rates: Mapping[str, float] = MappingProxyType({}), loader_split: bool = False
) -> str:
    """Describe the task and optimiser settings.

    `rates` holds the learning rate of each algorithm, and `loader_split` whether a trial was evaluated on the loader's
    validation split.
    """
    if workload.parameters:
        return describe_model_size(workload)
    parts = [describe_task(workload), format_learning_rates(workload, rates), *_list_optimiser_settings(workload)]
    if workload.loss:
        parts.append(f"loss {strip_directory(workload.loss)}")
    if workload.checkpoint:
        parts.append(f"starting from {strip_directory(workload.checkpoint)}")
    return ", ".join(parts) + _describe_validation(workload, loader_split)


def describe_optimiser(workload: Workload, rates: Mapping[str, float], loader_split: bool) -> str:
    """Describe what `describe_training` does, except for the task, in the words of a paper."""
    return join_names(list_optimiser_phrases(workload, rates)) + _describe_validation(workload, loader_split)


def list_optimiser_phrases(workload: Workload, rates: Mapping[str, float]) -> list[str]:
    """Return a noun phrase for the batch size and for each setting of the optimiser."""
    phrases = [
        f"a batch size of {workload.batch}",
        f"a learning rate of {' or '.join(_list_learning_rates(workload, rates))}",
    ]
    if workload.lr_warm_up:
        phrases.append(f"a warm-up over {workload.lr_warm_up:,} samples")
    if workload.lr_cosine:
        phrases.append(f"a cosine decay over {workload.lr_cosine:,} samples")
    for samples, factor in workload.lr_drops:
        phrases.append(f"a factor of {factor:g} on the learning rate after {samples:,} samples")
    if workload.optimiser != "sgd":
        phrases.append(f"the {OPTIMISER_NAMES.get(workload.optimiser, workload.optimiser)} optimiser")
    if workload.momentum:
        phrases.append(f"a momentum of {workload.momentum:g}")
    if workload.weight_decay:
        phrases.append(f"a weight decay of {workload.weight_decay:g}")
    if workload.clip:
        phrases.append(f"gradients clipped at {workload.clip:g}")
    if workload.flip_labels:
        phrases.append(f"labels flipped on {workload.flip_labels} of the workers")
    if workload.loss:
        phrases.append(f"the loss {name_function(workload.loss)}")
    if workload.checkpoint:
        phrases.append("initial weights from a checkpoint")
    return phrases


def _list_optimiser_settings(workload: Workload) -> list[str]:
    parts = []
    if workload.lr_warm_up:
        parts.append(f"warm-up over {workload.lr_warm_up:,} samples")
    if workload.lr_cosine:
        parts.append(f"cosine over {workload.lr_cosine:,} samples")
    parts += [f"x{factor:g} from {samples:,} samples" for samples, factor in workload.lr_drops]
    if workload.optimiser != "sgd":
        parts.append(workload.optimiser)
    if workload.momentum:
        parts.append(f"momentum {workload.momentum:g}")
    if workload.weight_decay:
        parts.append(f"weight decay {workload.weight_decay:g}")
    if workload.clip:
        parts.append(f"gradients clipped at {workload.clip:g}")
    if workload.flip_labels:
        parts.append(f"labels flipped on {workload.flip_labels} of the workers")
    return parts


def _describe_validation(workload: Workload, loader_split: bool) -> str:
    if not workload.validation:
        return ""
    return f"; evaluated on {name_validation_data(workload, loader_split)}"


def name_validation_data(workload: Workload, loader_split: bool) -> str:
    """Name the data on which a trial is evaluated."""
    if loader_split:
        return "the loader's validation split"
    return f"a held-out {100 * workload.validation:g}% of the training data"


def describe_payload(workload: Workload) -> str:
    """Describe the payload size that replaces the model size on the network, or return "" if none is set."""
    if workload.payload is None:
        return ""
    if workload.parameters and workload.scale == 1:
        return ""
    text = f"Messages are padded to a {workload.payload / 1e6:.4g} MB model"
    if workload.scale != 1:
        text += f"; for speed, the payload and all bandwidths were divided by {1 / workload.scale:.4g}"
        text += ", but bandwidths and traffic are reported at full size"
    return text
