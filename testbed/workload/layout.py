"""The layout of a model's tensors in the flat vector, cached so that torch is not needed to look it up.

Memory is allocated and a guest booted while torch is still being imported. So each layout is stored in the cache
folder; the first time, a separate process computes it with torch. That process also tests a model of the user's own,
so a cached one is known to work.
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
"""seconds allowed for importing torch and building a model."""


def model_fault(model: str, data: str, batch: int = 2) -> str:
    """Why a model cannot be trained on a data set with this batch size, and the remedy; empty if it can.

    One of the user's own is built and tested in a separate process, unless it is unchanged since the last time.
    """
    if is_user_code(model):
        try:
            tensors(model, data)
        except CannotUse as error:
            return str(error)
        return ""
    known = source(data)
    if batch < 2 and MODELS[model].batch_norm:
        return f"{model} normalises over a mini-batch, so one sample is too few; use 2 or more."
    if not (fault := MODELS[model].misfit(data, known)):
        return ""
    others = [name for name, other in MODELS.items() if not other.misfit(data, known)]
    return f"{model} {fault}; use {', '.join(others) or 'a model of your own'}."


def dimension(model: str, data: str) -> int:
    """Number of parameters of a model on a data set; raises what `tensors` does."""
    return tensors(model, data)[-1].stop


def model_bytes(model: str, data: str = "") -> int:
    """Size of a model's parameters in bytes, by default for the data set it is usually trained on."""
    return 4 * dimension(model, data or MODELS[model].usual)


def list_shapes(model: str) -> tuple[tuple[int, ...], ...]:
    """Return the tensor shapes of a built-in model for the dataset that it is usually trained on."""
    return tuple(tensor.shape for tensor in tensors(model, MODELS[model].usual))


def tensors(model: str, data: str) -> tuple[Tensor, ...]:
    """The model's tensors, in the order of the flat vector.

    KeyError for an unknown name, CannotUse with the reason if the model cannot be built.
    """
    if model in HIDDEN:
        return dense_tensors(model, source(data))
    path = layout_path(model, data)
    if not path.exists():
        if "torch" in sys.modules:
            _compute_layout(model, data, path)
        else:
            _compute_in_process(model, data, path)
    return tuple(Tensor(name, tuple(shape), *ends) for name, shape, *ends in json.loads(path.read_text()))


def layout_path(model: str, data: str) -> Path:
    """Cache file of the layout. Its name changes with everything that the layout depends on."""
    known = source(data)
    key = repr((model, known.kind, known.shape, known.classes, known.samples, known.groups)).encode()
    name = model.rpartition(":")[2]
    return cache_folder() / "layouts" / f"{name}-{hashlib.sha256(key + text_of(_files(model))).hexdigest()[:16]}.json"


def _files(model: str) -> list[Path]:
    """The source files that define a model."""
    if is_user_code(model):
        return code_files(model)
    return [Path(__file__).parent / "models" / f"{MODELS[model].function.partition(':')[0]}.py"]


def _compute_in_process(model: str, data: str, path: Path) -> None:
    command = [sys.executable, "-m", "testbed.workload.layout", model, data, str(path)]
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=LIMIT, check=False
        )
    except subprocess.TimeoutExpired:
        raise CannotUse(f"{model}: building the model takes more than {LIMIT:g} s; make it faster") from None
    if done.returncode == REFUSED:
        raise CannotUse(done.stderr.splitlines()[-1])
    if done.returncode:
        why = (done.stderr.strip() or f"the process exited with code {done.returncode}").splitlines()[-1]
        raise CannotUse(f"{model} cannot be built for {data}: {why}")


REFUSED = 3
"""Exit code of the separate process when the last line of its stderr is the message for the user."""


def _compute_layout(model: str, data: str, path: Path) -> None:
    import torch

    known = source(data)
    layout: list[tuple[str, tuple[int, ...], int, int]] = []
    start = 0
    with torch.random.fork_rng(devices=()):  # building the model draws its initial weights
        net = build(model, known)
        if is_user_code(model):
            from testbed.workload.models.custom import check_trainable

            check_trainable(model, net, known)
    for name, parameter in net.named_parameters():
        layout.append((name, tuple(parameter.shape), start, start + parameter.numel()))
        start += parameter.numel()
    with writable_folder(path.parent):
        write_whole(path, json.dumps(layout))


if __name__ == "__main__":
    import torch  # noqa: F401  so that `tensors` computes layouts in this process

    try:
        _compute_layout(sys.argv[1], sys.argv[2], Path(sys.argv[3]))
    except (CannotUse, DataMissing) as error:
        print(error, file=sys.stderr)
        sys.exit(REFUSED)
