"""A vector in a GPU's memory with the interface of a NumPy array (NEP 13 and NEP 18).

Algorithms and optimisers are written once, for NumPy. A run whose initial model is a `DeviceVector` keeps whatever it
derives from that model on the device. Elementwise arithmetic rounds exactly as NumPy's does, but `sum` and
`np.linalg.norm` add their terms in another order.

NumPy performs every other operation, on copies in the host's memory. What it writes to a copy returns to the device,
and a view of a copy becomes a view of the vector. Its other results are ordinary arrays, which mix with these vectors.
PyTorch has no view with a negative step, and `np.asarray` cannot return one of the device's memory. Those two give
read-only copies, so that a write raises an error instead of being lost.
"""

import math
import operator
from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import Any, cast

import numpy as np
import numpy.typing as npt
from numpy.lib.mixins import NDArrayOperatorsMixin
lazy import torch

from testbed.api import Vector
lazy from testbed.workload.datasets.batches import map_leaves

_UFUNCS = {
    np.add: "add", np.subtract: "sub", np.multiply: "mul", np.divide: "div",
    np.negative: "neg", np.absolute: "abs", np.square: "square", np.sqrt: "sqrt",
}  # fmt: skip
"""PyTorch's names for the elementwise functions whose results IEEE 754 specifies exactly."""
_FLOATS = (np.dtype(np.float32), np.dtype(np.float64))


@cache
def _to_torch_dtype(dtype: npt.DTypeLike) -> torch.dtype:
    return torch.from_numpy(np.empty(0, dtype)).dtype


@cache
def _to_numpy_dtype(dtype: torch.dtype) -> np.dtype[Any]:
    return torch.empty(0, dtype=dtype, device="cpu").numpy().dtype


def wrap_tensor(tensor: torch.Tensor) -> Vector:
    """Return a vector that shares the memory of a tensor. As in NumPy, a single value becomes a scalar."""
    return cast(Vector, DeviceVector(tensor) if tensor.ndim else _to_numpy_dtype(tensor.dtype).type(tensor.item()))


def to_tensor(vector: Any) -> torch.Tensor:
    """Return a tensor that shares the memory of an array or a `DeviceVector`."""
    return vector.tensor if isinstance(vector, DeviceVector) else torch.from_numpy(vector)


def copy_to_device(array: Vector, device: str | torch.device) -> Vector:
    """Return a copy of an array as a `DeviceVector`."""
    return wrap_tensor(_upload(array, device))


def is_on_device(vector: Any) -> bool:
    """Return whether a value is a `DeviceVector`, which is annotated as an array everywhere else."""
    return isinstance(vector, DeviceVector)


def _upload(array: Any, device: str | torch.device) -> torch.Tensor:
    if isinstance(array, DeviceVector):
        return array.tensor
    if min(array.strides) < 0 or not array.flags.writeable:  # PyTorch cannot share these
        array = array.copy()
    return torch.from_numpy(array).to(device)


def _is_float_array(value: Any) -> bool:
    return type(value) in (DeviceVector, np.ndarray) and value.ndim > 0 and value.dtype in _FLOATS


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float | np.float32 | np.integer)


def _is_slicing(index: Any) -> bool:
    """Return whether an index selects a view that PyTorch can represent."""
    if type(index) is tuple:
        return all(type(item) is not tuple and _is_slicing(item) for item in index)
    if type(index) is slice:
        return index.step is None or index.step > 0
    return type(index) is int or isinstance(index, np.integer) or index is None


def _separate(source: torch.Tensor, target: torch.Tensor) -> torch.Tensor:
    """Return a tensor that writing to `target` cannot corrupt. Unlike NumPy, PyTorch does not allow for overlaps."""
    if source is target or source.untyped_storage().data_ptr() != target.untyped_storage().data_ptr():
        return source
    return source.clone()


class DeviceVector(NDArrayOperatorsMixin):
    """An array with at least one axis, whose values are those of `tensor`."""

    __slots__ = ("_shape", "dtype", "tensor")

    def __init__(self, tensor: torch.Tensor) -> None:
        self.tensor = tensor
        self._shape = tuple(tensor.shape)
        self.dtype = _to_numpy_dtype(tensor.dtype)

    @property
    def shape(self) -> tuple[int, ...]:
        return self._shape

    @property
    def ndim(self) -> int:
        return len(self.shape)

    @property
    def size(self) -> int:
        return math.prod(self.shape)

    @property
    def itemsize(self) -> int:
        return self.dtype.itemsize

    @property
    def nbytes(self) -> int:
        return self.size * self.itemsize

    def __len__(self) -> int:
        return self.shape[0]

    def __iter__(self) -> Iterator[Any]:
        return (self[index] for index in range(len(self)))

    def __bool__(self) -> bool:
        return bool(np.asarray(self))

    def __reduce__(self) -> tuple[Any, ...]:
        return copy_to_device, (np.array(self), self.tensor.device.type)

    def __array__(self, dtype: npt.DTypeLike | None = None, copy: bool | None = None) -> npt.NDArray[Any]:
        if copy is False:
            raise ValueError("a vector on a GPU cannot become an array without a copy")
        array = self.tensor.cpu().numpy().astype(dtype or self.dtype, copy=False)
        if not copy and array.dtype == self.dtype:  # the caller expects a view
            array.flags.writeable = False
        return array

    def __getitem__(self, index: Any) -> Any:
        if _is_slicing(index):
            return wrap_tensor(self.tensor[index])
        if self._has_positions(index):
            return wrap_tensor(self.tensor[_upload(index, self.tensor.device)])
        return _call_on_host(operator.getitem, self, index)

    def __setitem__(self, index: Any, value: Any) -> None:
        tensor = self.tensor
        if _is_slicing(index) and self.dtype in _FLOATS:
            target = tensor[index]
            if _is_number(value):
                target.fill_(float(self.dtype.type(value)))
                return
            if _is_float_array(value) and value.shape == target.shape:
                target.copy_(_separate(_upload(value, tensor.device), target))
                return
        elif self._has_positions(index):
            if _is_number(value):
                tensor.index_fill_(0, _upload(index, tensor.device), float(self.dtype.type(value)))
                return
            # Of several values for one position, NumPy keeps the last, whereas PyTorch may keep any.
            if _is_float_array(value) and value.shape == index.shape + self.shape[1:] and np.bincount(index).max() == 1:
                values = _upload(value, tensor.device).to(tensor.dtype).clone()
                tensor.index_copy_(0, _upload(index, tensor.device), values)
                return
        _call_on_host(operator.setitem, self, index, value)

    def __pow__(self, exponent: Any) -> Any:
        return np.square(self) if type(exponent) is int and exponent == 2 else np.power(self, exponent)

    def _has_positions(self, index: Any) -> bool:
        """Return whether an index is an array of valid positions. An invalid one would end the GPU's context."""
        if type(index) is not np.ndarray or index.dtype != np.int64 or index.ndim != 1 or self.dtype not in _FLOATS:
            return False
        return len(index) > 0 and index.min() >= 0 and index.max() < len(self)

    def __getattr__(self, name: str) -> Any:
        if name == "T":
            return _call_on_host(np.transpose, self)
        method = getattr(np.ndarray, name, None)
        if name.startswith("_") or name == "resize" or not callable(method):  # it and `flat` would lose writes
            raise AttributeError(f"a vector on a GPU has no attribute {name!r}")
        return partial(_dispatch, method, self)

    def __array_function__(self, function: Any, types: Any, args: Any, options: dict[str, Any]) -> Any:
        if function in (np.zeros, np.empty):  # the caller passed this vector as `like`
            shape, dtype = _read_shape_and_type(*args, **options)
            return DeviceVector(self.tensor.new_zeros(shape, dtype=_to_torch_dtype(dtype)))
        return _dispatch(function, *args, **options)

    def __array_ufunc__(self, ufunc: np.ufunc, method: str, *inputs: Any, **options: Any) -> Any:
        if method == "__call__" and ufunc is np.isfinite and not options and self.dtype in _FLOATS:
            return DeviceVector(self.tensor.isfinite())
        if method == "__call__" and ufunc is np.square and options == {"dtype": np.float64} and self.dtype in _FLOATS:
            return np.square(self.astype(np.float64))
        if method == "__call__" and ufunc in _UFUNCS and options.keys() <= {"out"}:
            result = _apply_ufunc(ufunc, inputs, self.tensor.device, *options.get("out", ()))
            if result is not None:
                return result
        return _call_on_host(getattr(ufunc, method), *inputs, **options)


def _read_shape_and_type(shape: Any, dtype: npt.DTypeLike = float, **_: Any) -> tuple[Any, np.dtype[Any]]:
    return shape, np.dtype(dtype)


def _apply_ufunc(ufunc: np.ufunc, inputs: tuple[Any, ...], device: torch.device, out: Any = None) -> Any:
    """Return the result of an elementwise function, or None if it is left to NumPy."""
    if not all(_is_float_array(value) or _is_number(value) for value in inputs):
        return None
    shapes = {value.shape for value in inputs if not _is_number(value)}
    if not shapes:
        return None
    shape = shapes.pop() if len(shapes) == 1 else np.broadcast_shapes(*shapes)
    dtype = np.result_type(*(value if _is_number(value) else value.dtype for value in inputs))
    if out is not None and not (is_on_device(out) and out.shape == shape and out.dtype == dtype):
        return None

    torch_dtype = _to_torch_dtype(dtype)
    operands: list[Any] = []
    for value in inputs:
        if not _is_number(value):
            tensor = _upload(value, device).to(torch_dtype)
            operands.append(tensor if out is None else _separate(tensor, out.tensor))
        elif ufunc is np.divide:  # CUDA would multiply by the reciprocal of a number, which rounds differently
            operands.append(torch.full((), float(dtype.type(value)), dtype=torch_dtype, device=device))
        else:
            operands.append(torch.tensor(float(dtype.type(value)), dtype=torch_dtype, device="cpu"))
    function = getattr(torch, _UFUNCS[ufunc])
    if out is None:
        return DeviceVector(function(*operands))
    function(*operands, out=out.tensor)
    return out


def _dispatch(function: Any, *args: Any, **options: Any) -> Any:
    """Call one of NumPy's functions or methods, on the device if these arguments allow it."""
    result = None
    if args and function in _NAMES:
        result = _compute_on_device(_NAMES[function], args, options)
    return _call_on_host(function, *args, **options) if result is None else result


_NAMES = {
    function: function.__name__
    for function in (
        np.shape, np.ndim, np.size, np.copy, np.zeros_like, np.empty_like, np.ones_like, np.reshape, np.split, np.pad,
        np.append, np.concatenate, np.stack, np.array_equal, np.linalg.norm,
        np.ndarray.copy, np.ndarray.astype, np.ndarray.view, np.ndarray.reshape, np.ndarray.all, np.ndarray.any,
        np.ndarray.sum, np.ndarray.mean,
    )
}  # fmt: skip


def _compute_on_device(name: str, args: tuple[Any, ...], options: dict[str, Any]) -> Any:
    """Return the result of a function, or None if it is left to NumPy."""
    if name in ("concatenate", "stack"):
        return None if options or len(args) > 1 else _join(name, args[0])
    if name == "append":
        parts = [np.array([part]) if isinstance(part, np.generic) else part for part in args]
        return None if options or len(args) > 2 else _join("concatenate", parts)
    vector, *others = args
    if not is_on_device(vector):
        return None
    tensor = vector.tensor
    is_float = vector.dtype in _FLOATS
    if name == "mean" and not others and options == {"axis": 0, "dtype": np.float64} and is_float:
        return _average_rows(vector)
    if options:
        return None
    match name, others:
        case "shape" | "ndim" | "size", []:
            return getattr(vector, name)
        case "copy", []:
            return DeviceVector(tensor.clone(memory_format=torch.contiguous_format))
        case "zeros_like" | "empty_like", []:
            return DeviceVector(torch.zeros_like(tensor))
        case "ones_like", []:
            return DeviceVector(torch.ones_like(tensor))
        case "astype", [dtype] if is_float and np.dtype(dtype) in _FLOATS:
            return DeviceVector(tensor.clone() if dtype == vector.dtype else tensor.to(_to_torch_dtype(dtype)))
        case "view", ["i4"] if vector.itemsize == 4:
            return DeviceVector(tensor.view(torch.int32))
        case "reshape", [_, *_] if tensor.is_contiguous():
            shape = np.broadcast_to(0, vector.shape).reshape(*others).shape  # NumPy resolves and checks the shape
            return DeviceVector(tensor.view(shape)) if shape else None
        case "split", [int(count)] if count > 0 and len(vector) and len(vector) % count == 0:
            return list(map(DeviceVector, tensor.chunk(count)))
        case "split", [list() | np.ndarray(ndim=1) as bounds]:
            return [vector[start:stop] for start, stop in zip([0, *bounds], [*bounds, None], strict=True)]
        case "pad", [(int(before), int(after))] if vector.ndim == 1 and min(before, after) >= 0:
            return DeviceVector(torch.nn.functional.pad(tensor, (before, after)))
        case "all" | "any", [] if is_float or vector.dtype == np.bool_:
            return wrap_tensor(getattr(tensor, name)())
        case "sum", [] if is_float:
            return wrap_tensor(tensor.sum())
        case "norm", [] if is_float:
            return wrap_tensor(torch.linalg.vector_norm(tensor))
        case "array_equal", [DeviceVector() as other] if other.dtype == vector.dtype:
            return torch.equal(tensor, other.tensor)
    return None


def _join(name: str, parts: Any) -> DeviceVector | None:
    """Concatenate or stack vectors of floats."""
    if not all(_is_float_array(part) and part.ndim == 1 for part in parts):
        return None
    if name == "stack" and len(set(map(len, parts))) > 1:
        return None
    device = next(part.tensor.device for part in parts if is_on_device(part))
    dtype = _to_torch_dtype(np.result_type(*(part.dtype for part in parts)))
    return DeviceVector(getattr(torch, name)([_upload(part, device).to(dtype) for part in parts]))


def _average_rows(matrix: Any) -> Any:
    """Return the mean row in double precision. Rows are added in NumPy's order, and are not converted all at once."""
    if matrix.ndim != 2 or not matrix.size:
        return None
    total = matrix[0].astype(np.float64)
    for row in matrix[1:]:
        total += row
    return total / len(matrix)


def _call_on_host(function: Callable[..., Any], *args: Any, **options: Any) -> Any:
    """Call a function with arrays in place of the vectors among its arguments."""
    copies: dict[int, _HostCopy] = {}

    def download(value: Any) -> Any:
        if not isinstance(value, DeviceVector):
            return value
        if id(value) not in copies:
            copies[id(value)] = _HostCopy(value)
        return copies[id(value)].array

    def restore(value: Any) -> Any:
        for copy in copies.values():
            if isinstance(value, np.ndarray) and (value is copy.array or np.may_share_memory(value, copy.array)):
                return copy.locate(value)
        return value

    result = function(*map_leaves(download, args), **map_leaves(download, options))
    for copy in copies.values():
        copy.write_back()
    return map_leaves(restore, result)


class _HostCopy:
    """A copy of a vector in the host's memory. It has the same strides, so NumPy makes the same views of both."""

    def __init__(self, vector: DeviceVector) -> None:
        self._vector = vector
        tensor = vector.tensor
        self._tensor = torch.empty_strided(vector.shape, tensor.stride(), dtype=tensor.dtype, device="cpu")
        self.array = self._tensor.copy_(tensor).numpy()
        self._original = self.array.tobytes()

    def write_back(self) -> None:
        """Update the vector if its copy has changed."""
        if self.array.tobytes() != self._original:
            self._vector.tensor.copy_(self._tensor)

    def locate(self, view: npt.NDArray[Any]) -> Any:
        """Return the view of the vector that corresponds to a view of its copy."""
        if view is self.array:
            return self._vector
        tensor = self._vector.tensor
        start = tensor.storage_offset() * self.array.itemsize + view.ctypes.data - self.array.ctypes.data
        is_aligned = all(count >= 0 and count % view.itemsize == 0 for count in (start, *view.strides))
        if not (is_aligned and view.ndim and view.flags.writeable):
            view.flags.writeable = False
            return view
        strides = [stride // view.itemsize for stride in view.strides]
        result = tensor.new_empty(0, dtype=_to_torch_dtype(view.dtype))
        return DeviceVector(result.set_(tensor.untyped_storage(), start // view.itemsize, view.shape, strides))
