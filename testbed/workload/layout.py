"""Layout of a model's tensors in the flat parameter vector.

Layouts are cached on disk so that shared memory can be allocated and a guest booted while PyTorch is still being
imported. On a cache miss, a subprocess builds the model. It also validates custom models, so a cached layout implies a
trainable model.
"""

from __future__ import annotations

import hashlib
import json
import subprocess
import sys
from pathlib import Path

from testbed.api import Tensor
from testbed.atomic_write import write_whole
from testbed.paths import cache_folder
from testbed.spec.user_code import CannotUse, code_files, is_user_code, text_of
from testbed.workload.backends.numpy_mlp import HIDDEN, dense_tensors
from testbed.workload.datasets.base import DataMissing
from testbed.workload.datasets.cache import writable_folder
from testbed.workload.datasets.registry import source
from testbed.workload.models.registry import MODELS, build

LIMIT = 120.0
"""Timeout for importing PyTorch and building a model, in seconds."""
REFUSED = 3
"""Subprocess exit code indicating that the last line of stderr is a user-facing error message."""


def model_fault(model: str, data: str, batch: int = 2) -> str:
    """Return an error message if a model does not support the dataset or batch size, otherwise an empty string.

    A custom model is built and validated unless its layout is already cached.
    """
    if is_user_code(model):
        try:
            tensors(model, data)
        except CannotUse as error:
            return str(error)
        return ""
    info = source(data)
    if batch < 2 and MODELS[model].batch_norm:
        return f"{model} uses batch normalisation; use a batch size of at least 2."
    if not (reason := MODELS[model].misfit(data, info)):
        return ""
    compatible = [name for name, entry in MODELS.items() if not entry.misfit(data, info)]
    return f"{model} {reason}; use {', '.join(compatible) or 'a custom model'}."


def dimension(model: str, data: str) -> int:
    """Return the number of parameters of a model on a dataset. See `get_layout` for exceptions."""
    return tensors(model, data)[-1].stop


def model_bytes(model: str, data: str = "") -> int:
    """Return the size of a model's parameters in bytes, on `data` or else its default dataset."""
    return 4 * dimension(model, data or MODELS[model].usual)


def list_shapes(model: str) -> tuple[tuple[int, ...], ...]:
    """Return the tensor shapes of a built-in model on its default dataset."""
    return tuple(tensor.shape for tensor in tensors(model, MODELS[model].usual))


def tensors(model: str, data: str) -> tuple[Tensor, ...]:
    """Return the model's tensors in flat-vector order.

    Raises:
        KeyError: If the model or dataset is unknown.
        UserCodeError: If the model cannot be built.
    """
    if model in HIDDEN:
        return dense_tensors(model, source(data))
    path = layout_path(model, data)
    if not path.exists():
        if "torch" in sys.modules:
            _compute_layout(model, data, path)
        else:
            _compute_in_subprocess(model, data, path)
    return tuple(Tensor(name, tuple(shape), *bounds) for name, shape, *bounds in json.loads(path.read_text()))


def layout_path(model: str, data: str) -> Path:
    """Return the layout's cache path, keyed by the model's source and the dataset's metadata."""
    info = source(data)
    key = repr((model, info.kind, info.shape, info.classes, info.samples, info.groups)).encode()
    name = model.rpartition(":")[2]
    digest = hashlib.sha256(key + text_of(_list_sources(model))).hexdigest()[:16]
    return cache_folder() / "layouts" / f"{name}-{digest}.json"


def _list_sources(model: str) -> list[Path]:
    """Return the source files that define a model."""
    if is_user_code(model):
        return code_files(model)
    return [Path(__file__).parent / "models" / f"{MODELS[model].function.partition(':')[0]}.py"]


def _compute_in_subprocess(model: str, data: str, path: Path) -> None:
    command = [sys.executable, "-m", "testbed.workload.layout", model, data, str(path)]
    try:
        result = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=LIMIT, check=False
        )
    except subprocess.TimeoutExpired:
        raise CannotUse(f"{model}: building the model timed out after {LIMIT:g} s") from None
    if result.returncode == REFUSED:
        raise CannotUse(result.stderr.splitlines()[-1])
    if result.returncode:
        reason = (result.stderr.strip() or f"the process exited with code {result.returncode}").splitlines()[-1]
        raise CannotUse(f"{model} cannot be built for {data}: {reason}")


def _compute_layout(model: str, data: str, path: Path) -> None:
    import torch

    info = source(data)
    layout: list[tuple[str, tuple[int, ...], int, int]] = []
    start = 0
    with torch.random.fork_rng(devices=()):  # weight initialisation advances the global RNG
        net = build(model, info)
        if is_user_code(model):
            from testbed.workload.models.custom import check_trainable

            check_trainable(model, net, info)
    for name, parameter in net.named_parameters():
        layout.append((name, tuple(parameter.shape), start, start + parameter.numel()))
        start += parameter.numel()
    with writable_folder(path.parent):
        write_whole(path, json.dumps(layout))


if __name__ == "__main__":
    import torch  # noqa: F401  so that `get_layout` computes layouts in this process

    try:
        _compute_layout(sys.argv[1], sys.argv[2], Path(sys.argv[3]))
    except (CannotUse, DataMissing) as error:
        print(error, file=sys.stderr)
        sys.exit(REFUSED)
