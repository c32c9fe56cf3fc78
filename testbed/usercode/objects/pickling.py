"""Pickling of a notebook's objects with cloudpickle, and with corrections for those of PyTorch and NumPy."""

import copy
import mmap
import operator
import pickle
import sys
from collections import OrderedDict
from collections.abc import Callable
from functools import cache
from types import FunctionType, LazyImportType, ModuleType, SimpleNamespace
from typing import Any, cast

import cloudpickle
import numpy as np
lazy import torch

from testbed.usercode.objects.loading import rebuild_storage, rebuild_tensor

PROTOCOL = 5
_CachedFunction = type(cache(len))


class ObjectPickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Pickler that also lists what the objects depend on. Successive dumps keep the references between them.

    Args:
        write: Receives the bytes.
        is_exported: Says whether the source file defines a class or function. Only its name is then pickled.
    """

    def __init__(self, write: Callable[[Any], object], is_exported: Callable[[Any], bool]) -> None:
        super().__init__(SimpleNamespace(write=write), PROTOCOL)
        self.definitions: dict[Any, bool] = {}
        """The classes and functions that were met, and whether each is exported."""
        self.modules: set[str] = set()
        self.parameters: dict[int, Any] = {}
        """The trainable tensors, by ID."""
        self.has_arrays = False
        """Whether a tensor or a NumPy array was met."""
        self.has_weights = False
        """Whether a parameter, even a frozen one, or another trainable tensor was met."""
        self._is_exported = is_exported
        self._hook_tables: set[int] = set()
        self._hook_keys: dict[int, int] = {}

    def persistent_id(self, value: Any) -> Any:
        if not isinstance(value, (type, FunctionType)):
            return None
        if value not in self.definitions:
            self.definitions[value] = self._is_exported(value)
        return get_local_name(value) if self.definitions[value] else None

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, ModuleType):
            self.modules.add(value.__name__)
        else:
            self.modules.add(str((value if isinstance(value, (type, FunctionType)) else type(value)).__module__))
        if isinstance(value, LazyImportType):  # a global of a lambda
            return operator.getitem, ([value.resolve()], 0)
        if isinstance(value, _CachedFunction) and value.__module__ == "__main__":
            raise pickle.PicklingError("a cached function is pickled only by name")
        self.has_arrays |= isinstance(value, np.ndarray)
        if _maps_whole_file(value):
            # The file may exceed the memory. Writes stay private, because all runs share it.
            order = "F" if value.flags.fnc else "C"
            mode = "r" if value.mode == "r" else "c"
            return np.memmap, (value.filename, value.dtype, mode, value.offset, value.shape, order)
        if "torch" in sys.modules and (reduced := self._reduce_torch_object(value)):
            return reduced
        return super().reducer_override(value)

    def _reduce_torch_object(self, value: Any) -> Any:
        """Return the reduction of one of PyTorch's objects, or None if its own is right."""
        if isinstance(value, torch.Tensor):
            self.has_arrays = True
            self.has_weights |= value.requires_grad or isinstance(value, torch.nn.Parameter)
            if value.requires_grad:
                self.parameters[id(value)] = value
            if value._backward_hooks or value._post_accumulate_grad_hooks:  # no public name reveals them
                raise pickle.PicklingError("a copy of a tensor would lose its gradient hook")
            if type(value) is torch.Tensor and is_dense(value):
                # PyTorch would pickle a copy of the whole storage for each view, such as each row of a dataset.
                plain = value.resolve_conj().resolve_neg()
                view = plain.storage_offset(), tuple(plain.shape), plain.stride()
                return rebuild_tensor, (plain.untyped_storage(), value.dtype, view, value.requires_grad, vars(value))
        elif isinstance(value, torch.UntypedStorage):
            content = torch.empty(0, dtype=torch.uint8, device=value.device).set_(value)
            return rebuild_storage, (content.cpu().numpy(),)
        elif isinstance(value, torch.utils.data.DataLoader):  # persistent workers stay behind
            return object.__new__, (type(value),), vars(value) | {"_iterator": None}
        elif isinstance(value, torch.nn.Module):
            self._hook_tables.update(id(vars(value)[name]) for name in _list_hook_tables() if name in vars(value))
            if torch.nn.utils.parametrize.is_parametrized(value):  # it refuses, as plain pickle cannot copy its class
                return object.__new__, (type(value),), vars(value)
        elif isinstance(value, torch.utils.hooks.RemovableHandle):
            self._hook_tables.add(id(value.hooks_dict_ref()))
            handle = copy.copy(value)
            handle.id = self._renumber_hook(value.id)
            return handle.__reduce_ex__(PROTOCOL)
        elif isinstance(value, OrderedDict) and id(value) in self._hook_tables:
            hooks = [(self._renumber_hook(key), hook) for key, hook in value.items()]
            return OrderedDict, (), None, None, iter(hooks)
        return None

    def _renumber_hook(self, key: int) -> int:
        """Return a negative key. Each process numbers its hooks from 0, so a new hook would replace a pickled one."""
        return self._hook_keys.setdefault(key, -1 - len(self._hook_keys))


def get_local_name(definition: Any) -> str:
    """Return a definition's name in an exported file, which omits the functions around it."""
    return str(definition.__qualname__).rpartition("<locals>.")[2]


def _maps_whole_file(value: Any) -> bool:
    """Return whether an array can be mapped again. A slice has the wrong offset, and a private map may differ."""
    if not isinstance(value, np.memmap):
        return False
    return value.mode != "c" and isinstance(cast(object, value.base), mmap.mmap)


def is_dense(tensor: torch.Tensor) -> bool:
    """Return whether a tensor is an ordinary view of a storage."""
    if torch.nn.parameter.is_lazy(tensor):
        return False
    return tensor.layout is torch.strided and not (tensor.is_quantized or tensor.is_nested or tensor.is_meta)


@cache
def _list_hook_tables() -> list[str]:
    return [name for name in vars(torch.nn.Module()) if "_hooks" in name]
