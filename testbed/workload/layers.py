"""The layers of a workload's model, for algorithms that cut it into stages.

Like layouts, they are cached on disk, and a subprocess traces the model on a cache miss.
"""

import hashlib
import json
from dataclasses import replace
from functools import cache, partial
from itertools import accumulate, pairwise
from pathlib import Path

from testbed.api import Layer, merge_layers
from testbed.paths import get_cache_dir
from testbed.spec.run import Workload
from testbed.spec.serialisation import deserialise, serialise
from testbed.system.atomic_write import write_atomically
from testbed.usercode.errors import UserCodeError
from testbed.usercode.file_references import read_sources
from testbed.usercode.loader import observe
from testbed.usercode.workload_calls import call_model_code
from testbed.workload.backends.numpy_mlp import HIDDEN_SIZES
from testbed.workload.datasets.base import Modality
from testbed.workload.datasets.cache import ensure_writable
from testbed.workload.datasets.registry import get_dataset_info, list_workload_code, load_dataset
from testbed.workload.layout import (
    BUILD_TIMEOUT,
    count_parameters,
    get_layout,
    get_layout_path,
    identify_code,
    list_shapes,
)
from testbed.workload.models.registry import MODELS, build_model
from testbed.workload.seeding import seed_global_rngs
from testbed.workload.task import resolve_task

_DIRECTORY = Path(__file__).parent


def get_layers(workload: Workload) -> tuple[Layer, ...]:
    """Return the layers of the named payload model, or else those of the trained model at the payload's size.

    Raises:
        UserCodeError: If the model cannot be traced.
    """
    layers = _read_layers(workload)
    if workload.payload_shapes:
        layers = _assign_trained_model(layers, workload)
    if workload.payload is None:
        return tuple(layers)
    factor = workload.payload / sum(layer.parameter_bytes for layer in layers)
    return tuple(_scale_parameters(layer, factor) for layer in layers)


def _read_layers(workload: Workload) -> list[Layer]:
    if workload.model in HIDDEN_SIZES and not workload.payload_shapes:
        return _list_mlp_layers(workload)
    path = _get_path(workload)
    if not path.exists():
        call_model_code(list_workload_code(workload), partial(_store_layers, workload, path), BUILD_TIMEOUT)
    return list(deserialise(list[Layer], json.loads(path.read_text())))


def _list_mlp_layers(workload: Workload) -> list[Layer]:
    tensors = get_layout(workload.model, workload.data)
    total = sum(weight.stop - weight.start for weight in tensors[::2])
    return [
        Layer(
            compute=(weight.stop - weight.start) / total,
            parameter_bytes=4 * (bias.stop - weight.start),
            activation_bytes=4 * weight.shape[0],
            spans=((weight.start, bias.stop),),
        )
        for weight, bias in zip(tensors[::2], tensors[1::2], strict=True)
    ]


def _assign_trained_model(layers: list[Layer], workload: Workload) -> list[Layer]:
    """Give the layers of a payload model proportional parts of the trained model, in the order of its forward pass."""
    num_params = count_parameters(workload.model, workload.data)
    try:
        trained = merge_layers(_read_layers(replace(workload, payload_shapes=())))
    except UserCodeError:  # a payload model also serves for models that cannot be traced
        trained = Layer(1.0, 4 * num_params, 0, spans=((0, num_params),))
    totals = [0, *accumulate(layer.parameter_bytes for layer in layers)]
    bounds = [round(num_params * total / totals[-1]) for total in totals]
    return [
        replace(layer, spans=_slice_spans(trained.spans, first, last), has_batch_norm=trained.has_batch_norm)
        for layer, (first, last) in zip(layers, pairwise(bounds), strict=True)
    ]


def _slice_spans(spans: tuple[tuple[int, int], ...], first: int, last: int) -> tuple[tuple[int, int], ...]:
    """Return the spans of the elements from `first` to `last` in the concatenation of `spans`."""
    parts = []
    offset = 0
    for start, stop in spans:
        if part := range(start, stop)[max(first - offset, 0) : max(last - offset, 0)]:
            parts.append((part.start, part.stop))
        offset += stop - start
    return tuple(parts)


def _scale_parameters(layer: Layer, factor: float) -> Layer:
    tied = tuple(replace(weight, size=round(factor * weight.size)) for weight in layer.tied)
    return replace(layer, parameter_bytes=round(factor * layer.parameter_bytes), tied=tied)


def count_layers(workload: Workload) -> int:
    """Return the number of layers.

    Raises:
        ValueError: If they are unknown.
    """
    if workload.parameters:
        raise ValueError("a parameter count has no layers; set layers and activation_bytes")
    if workload.payload is not None and not workload.payload_shapes:
        raise ValueError("a payload in bytes has no layers; set layers and activation_bytes, or name a payload model")
    try:
        return len(_read_layers(workload))
    except UserCodeError as error:
        raise ValueError(str(error)) from None


@cache
def _read_code() -> bytes:
    return read_sources([_DIRECTORY / "backends" / "tracing.py", *sorted((_DIRECTORY / "models").glob("*.py"))])


def _get_path(workload: Workload) -> Path:
    key = repr(workload.payload_shapes or get_layout_path(workload.model, workload.data).name).encode()
    if workload.training_step:
        key += workload.training_step.encode() + identify_code(workload.training_step)
    return get_cache_dir() / "layouts" / f"layers-{hashlib.sha256(key + _read_code()).hexdigest()[:16]}.json"


def _store_layers(workload: Workload, path: Path) -> None:
    import torch

    from testbed.workload.backends.pytorch import TorchBackend
    from testbed.workload.backends.tracing import trace_layers
    from testbed.workload.batch_reader import SAMPLE_SIZE, BatchReader

    with observe(), seed_global_rngs(0):
        if workload.payload_shapes:  # a run records only the shapes of its payload model, whose data may be missing
            name = next(name for name in MODELS if list_shapes(name) == workload.payload_shapes)
            info = get_dataset_info(MODELS[name].default_dataset)
            module = build_model(name, info)
            inputs = torch.zeros(SAMPLE_SIZE, *info.shape, dtype=torch.long if info.kind is Modality.TEXT else None)
            layers = trace_layers(module, lambda: module(inputs), SAMPLE_SIZE)
        else:
            info = resolve_task(workload)
            reader = BatchReader(workload, info, None if info.check() else load_dataset(workload.data))
            backend = TorchBackend.from_workload(replace(workload, checkpoint=""), info, reader)
            sample = reader.read_sample()

            def forward() -> object:
                result = backend.forward(*sample)
                return (result.loss, result.predictions) if workload.training_step else result.output

            layers = trace_layers(backend.module, forward, SAMPLE_SIZE)
    with ensure_writable(path.parent):
        write_atomically(path, json.dumps(serialise(layers)))
