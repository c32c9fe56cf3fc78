"""Loading of the objects of an exported file. Guests import this module."""

import mmap
import pickle
import re
from collections.abc import Mapping
from functools import reduce
from pathlib import Path
from typing import Any

lazy import torch

_CALL = re.compile(rb"^_objects = open_objects\('(\w+)'", re.MULTILINE)


def locate_objects(source: Path, digest: str) -> Path:
    """Return the file with a source's objects. The path is relative, so that it also holds on a cluster's worker."""
    return source.parent.parent / "objects" / f"{digest}.pickle"


def find_objects(source: Path | None) -> Path | None:
    """Return the file with a source's objects, or None if it has none."""
    if source is None or source.suffix != ".py" or not source.is_file():
        return None
    match = _CALL.search(source.read_bytes())
    return locate_objects(source, match[1].decode()) if match else None


def open_objects(digest: str, namespace: Mapping[str, Any]) -> pickle.Unpickler:
    """Return a reader of the objects that a notebook's code uses. Code exported from a notebook calls this.

    The exported file holds only their `digest`. Its globals, the `namespace`, supply their classes and functions.

    Raises:
        LookupError: If the objects are no longer in the cache.
    """
    path = locate_objects(Path(namespace["__file__"]), digest)
    if not path.is_file():
        raise LookupError("the objects that this code uses are not in the cache; run the experiment from Python")

    class ObjectReader(pickle.Unpickler):
        def persistent_load(self, name: str) -> Any:
            outer, *members = name.split(".")
            return reduce(getattr, members, namespace[outer])

    with path.open("rb") as file:
        return ObjectReader(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))


def rebuild_storage(content: Any) -> torch.UntypedStorage:
    """Copy an array of bytes to memory with PyTorch's alignment, on which the rounding of its kernels can depend."""
    return torch.tensor(content).untyped_storage()


def rebuild_tensor(
    storage: torch.UntypedStorage, dtype: torch.dtype, view: Any, requires_grad: bool, attributes: Mapping[str, Any]
) -> torch.Tensor:
    """Return a tensor of a storage. `view` has its offset, shape and strides."""
    tensor = torch.empty(0, dtype=dtype, device="cpu").set_(storage, *view)
    vars(tensor).update(attributes)
    return tensor.requires_grad_(requires_grad)
