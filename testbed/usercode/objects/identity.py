"""The digest of objects, which depends only on their contents.

Their pickle also depends on addresses, on the order of sets, on which equal strings are one object, and on the names of
a kernel's cells.
"""

import dis
import hashlib
import sys
from collections.abc import Callable, Iterable, Iterator
from types import CodeType, FunctionType, LazyImportType
from typing import Any

import numpy as np
lazy import torch

from testbed.usercode.objects.pickling import ObjectPickler, is_dense

_FORMAT = b"2"
"""Version of the pickles. A cached one is reused for equal objects, so a change of `pickling.py` must raise this."""
_CHUNK_SIZE = 2**24
"""Number of a tensor's values that are copied at once. A view, such as of sliding windows, may exceed the memory."""
_VALUE_TYPES = frozenset((str, bytes, int, float, complex, bool, tuple, type(None)))
"""Types whose objects are the same whether or not they are shared."""
_CLASS_METADATA = (
    "__dict__", "__weakref__", "__doc__", "__firstlineno__", "__slotnames__", "__annotate_func__",
    "__annotations_cache__", "_abc_impl",
)  # fmt: skip


def hash_objects(values: Iterable[Any], is_exported: Callable[[Any], bool]) -> str:
    """Return the digest of objects. Of their exported classes and functions, it covers only the names."""
    digest = hashlib.sha256(_FORMAT)
    hasher = _ContentHasher(digest.update, is_exported)
    hasher.fast = True  # it numbers the shared objects itself
    for value in values:
        hasher.dump(value)
    return digest.hexdigest()[:32]


class _ContentHasher(ObjectPickler):
    """Pickler whose output is the same for equal objects, but cannot be loaded."""

    def __init__(self, write: Callable[[Any], object], is_exported: Callable[[Any], bool]) -> None:
        super().__init__(write, is_exported)
        self._seen: dict[int, tuple[int, Any]] = {}
        """The number of each object, and the object itself, so that no other gets its address."""

    def persistent_id(self, value: Any) -> Any:
        if type(value) in _VALUE_TYPES or isinstance(value, (np.dtype, np.generic)):
            return None
        if id(value) in self._seen:  # tied weights differ from equal ones
            return self._seen[id(value)][0]
        self._seen[id(value)] = len(self._seen), value
        if type(value) in (set, frozenset):
            return type(value), sorted(value, key=repr)
        if isinstance(value, CodeType):
            names = value.co_names, value.co_varnames, value.co_freevars
            signature = value.co_argcount, value.co_kwonlyargcount, value.co_flags
            return sys.version_info[:2], value.co_code, value.co_consts, value.co_exceptiontable, names, signature
        if "torch" in sys.modules and isinstance(value, torch.Tensor):
            if is_dense(value):
                layout = str(value.dtype), tuple(value.shape), value.stride()
                return type(value), layout, value.requires_grad, vars(value), _hash_tensor(value)
            if not torch.nn.parameter.is_lazy(value) and value.is_quantized:
                return value.int_repr(), value.dequantize()
        return super().persistent_id(value)

    def reducer_override(self, value: Any) -> Any:
        reduced = super().reducer_override(value)
        if reduced is NotImplemented:
            return reduced
        # These are the functions and classes that cloudpickle copies, such as lambdas and named tuples.
        if isinstance(value, FunctionType):
            return tuple, (_describe_function(value),)
        if isinstance(value, type) and value.__module__ != "builtins":
            members = {name: member for name, member in vars(value).items() if name not in _CLASS_METADATA}
            return tuple, ((value.__name__, value.__bases__, members),)
        return reduced


def _hash_tensor(tensor: torch.Tensor) -> bytes:
    digest = hashlib.sha256()
    rows = tensor.detach().as_subclass(torch.Tensor).reshape(tensor.shape or (1,))
    for chunk in torch.split(rows, max(1, _CHUNK_SIZE // max(1, rows.shape[1:].numel()))):
        copy = torch.empty(chunk.shape, dtype=chunk.dtype, device="cpu").copy_(chunk)
        digest.update(copy.view(-1).view(torch.uint8).numpy().data)
    return digest.digest()


def _describe_function(function: FunctionType) -> tuple[Any, ...]:
    namespace = function.__globals__
    variables = {name: namespace[name] for name in _iter_global_names(function.__code__) if name in namespace}
    variables = {name: _resolve(value) for name, value in variables.items()}
    defaults = function.__defaults__, function.__kwdefaults__
    return function.__code__, variables, function.__closure__, defaults, vars(function)


def _resolve(value: Any) -> Any:
    """Return a global's value, so that the digest does not depend on whether a lazy import has been used."""
    return value.resolve() if isinstance(value, LazyImportType) else value


def _iter_global_names(code: CodeType) -> Iterator[str]:
    for instruction in dis.get_instructions(code):
        if instruction.opname == "LOAD_GLOBAL":
            yield instruction.argval
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _iter_global_names(constant)
