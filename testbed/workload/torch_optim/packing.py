"""The state of PyTorch optimisers as one float32 vector, for shared memory and for messages.

The vector holds the tensors, then a pickle of everything else with one byte in each value, then that pickle's checksum
and length. The length's top bit is set if the tensors start with momentum or Adam's moments, each in the layout of the
model, as those of a built-in optimiser do. Unpacked tensors are views of the vector, so a step that updates them in
place copies nothing. An average of such vectors is the average of their float32 tensors, if their pickles are equal.

A state may come from another machine, so unpickling can create only containers and the optimisers' own classes.
"""

import collections
import io
import math
import pickle
import struct
import sys
import types
import zlib
from collections.abc import Callable, Sequence
from functools import reduce
from itertools import product
from typing import Any

import numpy as np
import torch
from torch.optim import Optimizer

from testbed.api import Vector
from testbed.usercode.errors import UserCodeError

_TRAILER = struct.Struct("<II")
_HAS_MOMENTS = 2**31
_MOMENTS = (("exp_avg", "exp_avg_sq"), ("momentum_buffer",), ("exp_avg",))
_CONTAINERS = (
    dict, list, set, tuple, range, slice, int, float, complex, torch.Size, torch.device,
    collections.defaultdict, collections.OrderedDict, collections.deque, collections.Counter,
)  # fmt: skip
_CODE = (type, types.FunctionType, types.BuiltinFunctionType, types.ModuleType, torch.dtype)


def _call(name: str, *arguments: Any) -> Any:
    """Stand in a pickle for the method of `_Unpickler` with that name."""
    raise NotImplementedError(name)


def _set_attributes(optimiser: Optimizer, attributes: dict[str, Any]) -> None:
    vars(optimiser).update(attributes)


def _identify(item: Any) -> int:
    """Return the same number for the functions that one definition creates in several calls."""
    return id(item.__code__ if isinstance(item, types.FunctionType) else item)


class Packer:
    """Converter of the optimisers of one module. The module and all code are stored as references."""

    def __init__(self, module: torch.nn.Module, example: Sequence[Optimizer], device: str) -> None:
        """Create a packer. `example` has new optimisers, in which every process finds the same references."""
        self.device = device
        self._parameters = [parameter for parameter in module.parameters() if parameter.requires_grad]
        self.shared: list[Any] = [*module.parameters(), *module.modules(), *_CONTAINERS]
        self.indices = {id(item): index for index, item in enumerate(self.shared)}
        self.packages: set[str] = set()
        """The packages whose classes a state may contain."""
        self._views: dict[int, tuple[bytes, Sequence[Optimizer]]] = {}
        """By address, the pickle and the optimisers whose tensors all lie in the memory that they were packed into."""
        _Pickler(io.BytesIO(), self, on_code=self._share).dump(example)
        optimisers = (item for item in self.shared if isinstance(item, type) and issubclass(item, Optimizer))
        self.packages = {cls.__module__.partition(".")[0] for cls in optimisers} - {"torch"}

    def _share(self, code: Any) -> None:
        self.indices[_identify(code)] = len(self.shared)
        self.shared.append(code)

    def _list_moments(self, optimisers: Sequence[Optimizer]) -> list[tuple[int, torch.Tensor | None]]:
        """Return the size and the tensor of each moment of each parameter, or nothing for another kind of state."""
        items = (
            item for optimiser in optimisers for item in getattr(optimiser, "state", {}).items()
        )  # not a wrapper's
        states = {id(p): (p, state) for p, state in items if state}
        names = [_name_full_tensors(*item) for item in states.values()]
        for moments in _MOMENTS if names else ():
            # Adam may keep a further tensor, as with AMSGrad. Beside one moment, it could be mistaken for the second.
            if all(own == set(moments) or (len(moments) == 2 and own > set(moments)) for own in names):
                rows = product(moments, self._parameters)
                return [(p.numel(), states[id(p)][1][name] if id(p) in states else None) for name, p in rows]
        return []

    def pack(self, optimisers: Sequence[Optimizer], memory: Vector | None = None) -> Vector:
        """Return the state of optimisers, at the start of `memory` if that is given. It may hold their tensors already.

        Raises:
            UserCodeError: If the state cannot be stored.
        """
        file = io.BytesIO()
        pickler = _Pickler(file, self)
        moments = self._list_moments(optimisers)
        unused = pickler.reserve(moments)
        try:
            pickler.dump(optimisers)
        except (pickle.PicklingError, TypeError) as error:
            raise UserCodeError(f"the optimiser's state cannot be stored ({error}); keep it in tensors") from error
        pickled = file.getvalue()
        data = pickled + _TRAILER.pack(zlib.crc32(pickled), len(pickled) + _HAS_MOMENTS * bool(moments))
        size = pickler.size + len(data)
        if memory is None:
            memory = np.zeros(size, np.float32)
        elif size > len(memory):
            problem = f"the optimiser's state has grown to {4 * size:,} bytes, far beyond its size in the first steps"
            raise UserCodeError(f'{problem}; allocate it in its first step, or use "engine: sim"')

        address = memory.ctypes.data
        moved = [(start, tensor) for start, tensor in pickler.tensors if not _lies_at(tensor, address + 4 * start)]
        # A tensor that moves within the memory must not be overwritten before it is read.
        sources = [
            tensor.clone() if address <= tensor.data_ptr() < address + memory.nbytes else tensor for _, tensor in moved
        ]
        for (start, _), source in zip(moved, sources, strict=True):
            _view(memory, start, source.dtype, source.shape).copy_(source.detach())
        for part in unused:
            memory[part] = 0
        memory[pickler.size : size] = np.frombuffer(data, np.uint8)
        if pickler.tensors and not moved:
            self._views[address] = pickled, optimisers
        return memory[:size]

    def unpack(self, vector: Vector) -> list[Optimizer]:
        """Invert `pack`. On the CPU, the result's tensors are views of the vector.

        Raises:
            UserCodeError: If the vector is no such state.
        """
        checksum, length = _TRAILER.unpack(_to_bytes(vector[-_TRAILER.size :]).rjust(_TRAILER.size))
        length %= _HAS_MOMENTS
        data = _to_bytes(vector[-_TRAILER.size - length : -_TRAILER.size])
        if not data or zlib.crc32(data) != checksum:
            problem = "the state of a PyTorch optimiser was altered"
            raise UserCodeError(f"{problem}; pass set_state a result of get_state, or a mean of those at one step")
        pickled, views = self._views.pop(vector.ctypes.data, (b"", ()))
        if data == pickled:  # their tensors also show the steps of other processes
            return list(views)
        optimisers: list[Optimizer] = _Unpickler(io.BytesIO(data), self, vector).load()
        return optimisers


def _name_full_tensors(parameter: Any, state: Any) -> set[str]:
    """Return the keys of a parameter's state that hold a float32 value for each of its own."""
    if not isinstance(parameter, torch.Tensor) or not isinstance(state, dict):
        return set()
    tensors = {name: value for name, value in state.items() if isinstance(value, torch.Tensor) and name != "step"}
    return {name for name, value in tensors.items() if value.shape == parameter.shape and value.dtype is torch.float32}


def _to_bytes(values: Vector) -> bytes:
    with np.errstate(invalid="ignore"):
        return np.rint(values).astype(np.uint8).tobytes()


def _lies_at(tensor: torch.Tensor, address: int) -> bool:
    return tensor.data_ptr() == address and tensor.is_contiguous()


def _view(vector: Vector, start: int, dtype: torch.dtype, shape: Sequence[int]) -> torch.Tensor:
    if dtype is torch.float32:  # this is several times faster
        return torch.from_numpy(vector[start : start + math.prod(shape)].reshape(shape))
    if not (count := math.prod(shape)):
        return torch.empty(tuple(shape), dtype=dtype)
    return torch.frombuffer(vector, dtype=dtype, count=count, offset=4 * start).view(tuple(shape))


class _Pickler(pickle.Pickler):
    def __init__(self, file: io.BytesIO, packer: Packer, on_code: Callable[[Any], None] | None = None) -> None:
        super().__init__(file, protocol=5)
        self._packer = packer
        self._on_code = on_code
        self.tensors: list[tuple[int, torch.Tensor]] = []
        """Each tensor, after its offset in the vector."""
        self.size = 0
        self._reserved: dict[int, int] = {}

    def reserve(self, tensors: Sequence[tuple[int, torch.Tensor | None]]) -> list[slice]:
        """Put some tensors first, without gaps, and return the parts that stay empty."""
        unused = []
        for size, tensor in tensors:
            if tensor is None:
                unused.append(slice(self.size, self.size + size))
            else:
                self._reserved[id(tensor)] = self.size
            self.size += size
        self.size += -self.size % 4
        return unused

    def reducer_override(self, item: Any) -> Any:
        if item is _call or item is _set_attributes:
            return NotImplemented
        if (index := self._packer.indices.get(_identify(item))) is not None:
            return _call, ("get_shared", index)
        if isinstance(item, torch.Tensor):
            return _call, ("get_tensor", self._place(item), item.dtype, tuple(item.shape), item.device.type == "cpu")
        if isinstance(item, torch.dtype):
            return _call, ("get_dtype", str(item).removeprefix("torch."))
        if isinstance(item, Optimizer):
            # Its own pickle omits most attributes. A scheduler wraps `step` in a function that refers to the object.
            attributes = {name: value for name, value in vars(item).items() if name != "step"}
            return _call, ("create", type(item)), attributes, None, None, _set_attributes
        if isinstance(item, types.MethodType):
            return _call, ("bind", item.__func__, item.__self__)
        if isinstance(item, (np.ndarray, np.generic)):
            return _call, ("get_array", torch.from_numpy(np.array(item)), isinstance(item, np.generic))
        if isinstance(item, _CODE):
            return self._reduce_code(item)
        return NotImplemented

    def _place(self, tensor: torch.Tensor) -> int:
        if id(tensor) in self._reserved:
            self.tensors.append((self._reserved[id(tensor)], tensor))
            return self._reserved[id(tensor)]
        start = self.size
        self.tensors.append((start, tensor))
        self.size += -(-tensor.nbytes // 16) * 4  # which keeps every type aligned
        return start

    def _reduce_code(self, item: Any) -> Any:
        if self._on_code is not None:
            self._on_code(item)
            return _call, ("get_shared", len(self._packer.shared) - 1)
        if isinstance(item, type) and item.__module__.partition(".")[0] in self._packer.packages:
            return _call, ("get_class", item.__module__, item.__qualname__)
        raise pickle.PicklingError(f"it contains {getattr(item, '__name__', item)}")


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: io.BytesIO, packer: Packer, vector: Vector) -> None:
        super().__init__(file)
        self._reader = _Reader(packer, vector)

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == (__name__, _call.__name__):
            return self._reader.call
        if (module, name) == (__name__, _set_attributes.__name__):
            return _set_attributes
        raise pickle.UnpicklingError(f"an optimiser's state cannot contain {module}.{name}")


class _Reader:
    """The functions that a pickle can call."""

    def __init__(self, packer: Packer, vector: Vector) -> None:
        self._packer = packer
        self._vector = vector
        self._functions: dict[str, Callable[..., Any]] = {
            "get_shared": packer.shared.__getitem__,
            "get_tensor": self._get_tensor,
            "get_dtype": self._get_dtype,
            "get_array": lambda tensor, is_scalar: tensor.numpy()[()] if is_scalar else tensor.numpy(),
            "get_class": self._get_class,
            "create": object.__new__,
            "bind": types.MethodType,
        }

    def call(self, name: str, *arguments: Any) -> Any:
        return self._functions[name](*arguments)

    def _get_tensor(self, start: int, dtype: torch.dtype, shape: tuple[int, ...], is_cpu: bool) -> torch.Tensor:
        tensor = _view(self._vector, start, dtype, shape)
        return tensor if is_cpu else tensor.to(self._packer.device)

    def _get_dtype(self, name: str) -> torch.dtype:
        if not isinstance(dtype := getattr(torch, name), torch.dtype):
            raise pickle.UnpicklingError(f"{name} is no type of tensor")
        return dtype

    def _get_class(self, module: str, name: str) -> type:
        cls: Any = reduce(getattr, name.split("."), sys.modules[module])
        if not isinstance(cls, type) or cls.__module__.partition(".")[0] not in self._packer.packages:
            raise pickle.UnpicklingError(f"an optimiser's state cannot contain {module}.{name}")
        return cls
