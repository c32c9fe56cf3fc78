"""Loading of initial weights from a saved `state_dict`."""

import pickle
import warnings
from collections import OrderedDict
from collections.abc import Collection, Iterator, Mapping
from types import SimpleNamespace
from typing import Any

import torch
from torch import nn

from testbed.usercode.errors import UserCodeError, describe_type

type State = dict[str, Any]
STATE_KEYS = ("state_dict", "model_state_dict", "model", "model_state", "net", "module")
"""Keys under which training checkpoints usually store the weights, in order of precedence."""
MAX_DEPTH = 3
"""Maximum number of keys that lead to the weights."""
WRAPPER_NAMES = ("module", "_orig_mod", "_module")
"""Parts of a tensor's name that DistributedDataParallel, `torch.compile` and Opacus add."""
WRAPPER_PREFIXES = (*(f"{name}." for name in WRAPPER_NAMES), "model.")
"""The same as prefixes, followed by the usual attribute of a Lightning module."""
TENSOR_BUILDERS = ("_rebuild_tensor", "_rebuild_tensor_v2", "_rebuild_tensor_v3", "_rebuild_parameter")
"""Functions of `torch._utils` that a checkpoint may call."""
SAVE_HINT = "write it with torch.save(model.state_dict(), ...)"


class CheckpointError(UserCodeError):
    """Raised when a checkpoint cannot be read or does not fit the model."""


def load_checkpoint(net: nn.Module, path: str) -> list[str]:
    """Load a checkpoint that contains at least the trainable parameters. Return a warning if it lacks other tensors.

    Raises:
        CheckpointError: If the file is invalid or does not fit the model.
    """
    expected = net.state_dict(keep_vars=True)
    state, notes = _find_weights(path, expected)
    hint = "use a checkpoint of this model, or load it in the model's function with strict=False"
    if unexpected := [name for name in state if name not in expected]:
        raise CheckpointError(f"{path}: the model has no {_format_names(unexpected)}; {hint}")
    for name, value in state.items():
        is_sized = isinstance(value, torch.Tensor) and not torch.nn.parameter.is_lazy(expected[name])
        if is_sized and value.shape != expected[name].shape:
            shapes = f"shape {tuple(value.shape)}, but {tuple(expected[name].shape)} in the model"
            raise CheckpointError(f'{path}: "{name}" has {shapes}; {hint}')
    loaded = {id(expected[name]) for name in state}  # one name suffices for tied weights
    missing = [name for name, value in expected.items() if id(value) not in loaded and "num_batches" not in name]
    if trainable := [name for name in missing if getattr(expected[name], "requires_grad", False)]:
        raise CheckpointError(f"{path} lacks the trainable {_format_names(trainable)}; {hint}")
    net.load_state_dict(state, strict=False)
    if missing:
        notes.append(f"the checkpoint lacks {_format_names(missing)}, so these keep the model's values")
    return notes


def _read_state(path: str) -> Mapping[Any, Any]:
    try:
        content = _read_file(path)
    except ImportError:
        raise CheckpointError(f"{path}: reading this format needs a package: pip install safetensors") from None
    except Exception as error:  # the readers raise many types for invalid files
        reason = "not a file of tensors" if isinstance(error, pickle.UnpicklingError) else str(error).partition("\n")[0]
        raise CheckpointError(f"cannot read {path}: {reason}; {SAVE_HINT}") from None
    if not isinstance(content, Mapping):
        raise CheckpointError(f"{path} contains {describe_type(content)}; expected a state_dict")
    return content


def _read_file(path: str) -> Any:
    if path.endswith(".safetensors"):
        from safetensors.torch import load_file

        return load_file(path)
    with warnings.catch_warnings(action="ignore"):  # about pickle protocols
        try:
            return torch.load(path, map_location="cpu", weights_only=True)
        except pickle.UnpicklingError:  # TorchScript archives, which contain code, raise another error
            module = SimpleNamespace(
                __name__=__name__,
                Unpickler=_TensorUnpickler,
                load=lambda file, **options: _TensorUnpickler(file, **options).load(),
            )
            return torch.load(path, map_location="cpu", weights_only=False, pickle_module=module)


class _Placeholder(dict[Any, Any]):
    """Inert replacement for a pickled class, function or object. It keeps only the items of a mapping."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__()

    def __call__(self, *args: Any) -> _Placeholder:
        return self

    __setstate__ = append = extend = add = __call__
    __hash__ = object.__hash__  # type: ignore[assignment]


class _TensorUnpickler(pickle.Unpickler):
    """Unpickler that builds only tensors and containers. It imports and calls nothing else that a file names."""

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == ("collections", "OrderedDict"):
            return OrderedDict
        if module == "torch._utils" and name in TENSOR_BUILDERS:
            return lambda *args: vars(torch._utils)[name](*args)  # noqa: PLW0108  a pickle can set attributes on it
        if module == "torch" and isinstance(dtype := vars(torch).get(name), torch.dtype):
            return dtype
        return type(f"{module}.{name}", (_Placeholder,), {})


def _iter_states(content: Mapping[Any, Any], keys: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], State]]:
    """Yield every nested mapping that contains tensors, with the keys that lead to it."""
    if any(isinstance(value, torch.Tensor) for value in content.values()):
        yield keys, {str(name): value for name, value in content.items()}
    for key, value in content.items() if len(keys) < MAX_DEPTH else ():
        if isinstance(value, Mapping):
            yield from _iter_states(value, (*keys, str(key)))


def _find_weights(path: str, expected: State) -> tuple[State, list[str]]:
    """Return the weights in a checkpoint under the model's names, and a warning if they are only a part of a module."""
    content = _read_state(path)
    states = dict(_iter_states(content))
    for key, value in [("", content), *((key, content.get(key)) for key in STATE_KEYS)]:
        if isinstance(value, _Placeholder) and not value and not any(keys and keys[0] in STATE_KEYS for keys in states):
            problem = f"{path} contains a pickled {type(value).__name__}" + (f' under "{key}"' if key else "")
            raise CheckpointError(f"{problem}, and loading it would execute code; {SAVE_HINT}")
    if not states:
        raise CheckpointError(f"{path} contains no tensors; {SAVE_HINT}")
    matches = [(keys, *_match_names(path, state, expected)) for keys, state in states.items()]
    matches = [match for match in matches if match[1].keys() & expected.keys()] or matches

    def rank(keys: tuple[str, ...]) -> list[int]:
        return [STATE_KEYS.index(key) if key in STATE_KEYS else len(STATE_KEYS) for key in keys] or [
            len(STATE_KEYS) - 1,
            0,
        ]

    (keys, state, notes), *others = sorted(matches, key=lambda match: rank(match[0]))
    if others and rank(others[0][0]) == rank(keys) and state.keys() & expected.keys():
        places = " and ".join(f'"{"/".join(place)}"' for place in (keys, others[0][0]))
        raise CheckpointError(f'{path} has weights under both {places}; save only one, or name it "state_dict"')
    return state, notes


def _unwrap(name: str) -> str:
    return ".".join(part for part in name.split(".") if part not in WRAPPER_NAMES)


def _match_names(path: str, state: State, expected: State) -> tuple[State, list[str]]:
    """Rename tensors that were saved from a wrapped module, or from a module that has the model as an attribute."""
    names = {_unwrap(name): name for name in expected}
    state = {
        name if name in expected else names.get(_unwrap(name), _unwrap(name)): value
        for name, value in state.items()
        if isinstance(value, torch.Tensor) or name.endswith("_extra_state")
    }
    trainable = {id(value) for value in expected.values() if getattr(value, "requires_grad", False)}

    def is_complete(candidate: State) -> bool:
        return trainable <= {id(expected[name]) for name in candidate if name in expected}

    def select(prefix: str) -> State:
        inner = {name.removeprefix(prefix): value for name, value in state.items() if name.startswith(prefix)}
        return {names.get(name, name): value for name, value in inner.items()}

    if is_complete(state):
        return state, []
    prefixes = {"".join(f"{part}." for part in name.split(".")[:depth]) for name in state for depth in (1, 2)}
    found = sorted(prefix for prefix in prefixes if not prefix[0].isdigit() and is_complete(select(prefix)))
    if len(found) > 1 and WRAPPER_PREFIXES[-1] not in found:
        raise CheckpointError(f'{path} has weights under both "{found[0]}" and "{found[1]}"; save only one')
    prefix = found[0] if len(found) == 1 else WRAPPER_PREFIXES[-1]
    if not select(prefix).keys() & expected.keys():
        return state, []
    others = [name for name in state if not name.startswith(prefix)]
    return select(prefix), [
        f'only the weights under "{prefix}" are loaded, not {_format_names(others)}'
    ] if others else []


def _format_names(names: Collection[str]) -> str:
    return f'"{next(iter(names))}"' + (f" and {len(names) - 1} more tensors" if len(names) > 1 else "")
