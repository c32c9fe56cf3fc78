"""Layout of a model's tensors in the flat parameter vector.

Layouts are cached on disk so that shared memory can be allocated and a guest booted while PyTorch is still being
imported. On a cache miss, a subprocess builds the model. Frozen parameters are not part of the vector.
"""

import hashlib
import json
import math
from contextlib import suppress
from functools import partial
from operator import attrgetter
from pathlib import Path
from typing import Any

lazy from torch import nn

from testbed.api import Tensor
from testbed.paths import get_cache_dir
from testbed.spec.run import RunSpec, Workload
from testbed.spec.user_code import is_user_code
from testbed.system.atomic_write import write_atomically
from testbed.system.breakpoints import skip_breakpoints
from testbed.usercode.confinement.execution import call_outside
from testbed.usercode.file_references import read_sources
from testbed.usercode.loader import observe
from testbed.usercode.manifest import Manifest
from testbed.usercode.workload_calls import call_model_code
from testbed.workload.backends.numpy_mlp import HIDDEN_SIZES, get_mlp_layout
from testbed.workload.datasets.cache import ensure_writable
from testbed.workload.datasets.registry import get_dataset_info, list_workload_code, load_dataset
from testbed.workload.models.registry import MODELS, build_model
from testbed.workload.seeding import seed_global_rngs
lazy from testbed.workload.steps.submitted_buffers import count_buffer_values

BUILD_TIMEOUT = 1800.0
"""Timeout for importing PyTorch and building a model, which may involve a download, in seconds."""
_FORMAT = 2
"""Version of the cached files."""
_PUBLIC_NAMES = {
    "residual": "way", "lstm": "memory", "head": "scores", "norm1": "before_attention",
    "qkv": "asked", "proj": "attended", "norm2": "before_layer", "mlp": "layer", "norm": "last",
}  # fmt: skip
"""Submodule names of the built-in models as exposed in `Tensor.name`, frozen because algorithms may match on them."""


def check_built_in_model(model: str, data: str, batch_size: int = 2) -> str:
    """Return an error message if a built-in model does not support the dataset or batch size, else an empty string."""
    if is_user_code(model):
        return ""
    info = get_dataset_info(data)
    if batch_size < 2 and MODELS[model].batch_norm:
        return f"{model} uses batch normalisation; use a batch size of at least 2."
    if not (reason := MODELS[model].check_dataset(data, info)):
        return ""
    compatible = [name for name, entry in MODELS.items() if not entry.check_dataset(data, info)]
    return f"{model} {reason}; use {', '.join(compatible) or 'a custom model'}."


def count_parameters(model: str, data: str) -> int:
    """Return the number of parameters of a model on a dataset. See `get_layout` for exceptions."""
    return get_layout(model, data)[-1].stop


def get_model_bytes(model: str, data: str = "") -> int:
    """Return the size of a model's parameters in bytes, on `data` or else its default dataset."""
    return 4 * count_parameters(model, data or MODELS[model].default_dataset)


def list_shapes(model: str) -> tuple[tuple[int, ...], ...]:
    """Return the tensor shapes of a built-in model on its default dataset."""
    return tuple(tensor.shape for tensor in get_layout(model, MODELS[model].default_dataset))


def get_layout(model: str, data: str) -> tuple[Tensor, ...]:
    """Return the model's tensors in flat-vector order.

    Raises:
        KeyError: If the model or dataset is unknown.
        UserCodeError: If the model cannot be built.
    """
    if model in HIDDEN_SIZES:
        return get_mlp_layout(model, get_dataset_info(data))
    return tuple(Tensor(name, tuple(shape), *bounds) for name, shape, *bounds in _read_layout(model, data)["tensors"])


def count_submitted_buffers(run: RunSpec) -> int:
    """Return the number of values that follow the parameters in the models that a run submits."""
    model = run.workload.model
    if not run.algorithm.traits.uses_torch or model in HIDDEN_SIZES:
        return 0
    return int(_read_layout(model, run.workload.data)["buffers"])


def _read_layout(model: str, data: str) -> Any:
    path = get_layout_path(model, data)
    if not path.exists():
        names = list_workload_code(Workload(data, model, 2, lr=0.1))
        call_model_code(names, partial(_compute_layout, model, data, path), BUILD_TIMEOUT)
        # Building the model may have revealed more files that its layout depends on.
        final_path = get_layout_path(model, data)
        with suppress(FileNotFoundError):  # another process moved it first
            path.replace(final_path)
        path = final_path
    return json.loads(path.read_text())


def get_layout_path(model: str, data: str) -> Path:
    """Return the layout's cache path, keyed by the model's source and the dataset's metadata."""
    info = get_dataset_info(data)
    key = repr((_FORMAT, model, info.kind, info.shape, info.num_classes, info.num_samples, info.num_groups)).encode()
    key += repr((info.label_shape, info.feature_names)).encode() if info.label_shape or info.feature_names else b""
    name = model.rpartition(":")[2]
    digest = hashlib.sha256(key + identify_code(model)).hexdigest()[:16]
    return get_cache_dir() / "layouts" / f"{name}-{digest}.json"


def identify_code(model: str) -> bytes:
    """Return a value that changes with the code of a model, and with the files that it reads."""
    if is_user_code(model):
        manifest = Manifest.from_references({"model": model})
        key: str = call_outside(attrgetter("cache_key"), manifest)  # a confined process may see copies of the files
        return key.encode()
    return read_sources([Path(__file__).parent / "models" / f"{MODELS[model].factory.partition(':')[0]}.py"])


@skip_breakpoints()
def _compute_layout(model: str, data: str, path: Path) -> None:
    from torch.nn.parameter import is_lazy

    from testbed.workload.backends.pytorch import TorchBackend
    from testbed.workload.batch_reader import BatchReader
    from testbed.workload.models.custom import check_parameters, prepare_precision

    info = get_dataset_info(data)

    workload = Workload(data, model, 2, lr=0.1)

    def open_reader() -> BatchReader:
        return BatchReader(workload, info, load_dataset(data))

    with observe(), seed_global_rngs(0):
        if info.lazy and is_user_code(model):
            open_reader().read_sample()  # calls the loader, which may set a global for the factory
        net = build_model(model, info)
        prepare_precision(net)
        check_parameters(model, net)
        if any(map(is_lazy, (*net.parameters(), *net.buffers()))):
            net = TorchBackend.from_workload(workload, info, open_reader()).module
    store_layout(model, net, path)


def store_layout(model: str, net: nn.Module, path: Path) -> None:
    """Cache the layout of a module at `path`."""
    shapes = {name: tuple(parameter.shape) for name, parameter in net.named_parameters() if parameter.requires_grad}
    layout: list[tuple[str, tuple[int, ...], int, int]] = []
    start = 0
    for name, shape in shapes.items():
        public_name = name if is_user_code(model) else ".".join(_PUBLIC_NAMES.get(key, key) for key in name.split("."))
        layout.append((public_name, shape, start, start + math.prod(shape)))
        start += math.prod(shape)
    with ensure_writable(path.parent):
        write_atomically(path, json.dumps({"tensors": layout, "buffers": count_buffer_values(net)}))
