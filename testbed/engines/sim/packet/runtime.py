"""An instance of the compiled packet model. See `core/interface.c` for the other side of this interface."""

import ctypes
import math
import resource
from array import array
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path

try:
    import wasmtime
except ModuleNotFoundError as error:  # an environment that predates this dependency
    raise ModuleNotFoundError("the simulator requires wasmtime; run make setup, or pip install wasmtime") from error

SETUP, CONFIGURE_PORT, CONNECT, WRITE_MESSAGE, WRITE_DATA, WATCH_UNSENT, WATCH_BUFFER, CLOSE = range(8)
SET_GSO, SET_BUFFERS = range(8, 10)
"""Commands."""
DELIVERED, ESTABLISHED, WRITABLE = range(3)
"""Notifications. Each is encoded as `4 * connection + kind`."""
CAPACITY = 8192
"""Words of commands or notifications that one call can pass."""
_TIME, _LIMIT, _COUNT, _WORDS = range(4)
_WORD_SIZE = 8
_MAX_MEMORY = 1 << 32
"""Bytes that WebAssembly can address. If all are reserved, the compiled code needs no bounds checks."""


class PacketModelError(Exception):
    """The packet model cannot continue."""


def _choose_memory_size() -> int:
    """Return the address space to reserve. Under `ulimit -v`, most of it is left to Python and its libraries."""
    limit, _ = resource.getrlimit(resource.RLIMIT_AS)
    if limit == resource.RLIM_INFINITY:
        return _MAX_MEMORY
    return min(_MAX_MEMORY, limit // 4)


@cache
def load_module() -> tuple[wasmtime.Engine, wasmtime.Module]:
    """Return the model, compiled for this CPU."""
    config = wasmtime.Config()
    config.parallel_compilation = False  # a thread pool would not survive a fork
    config.memory_may_move = False  # `Core` keeps a view of the memory
    config.memory_reservation = _choose_memory_size()
    engine = wasmtime.Engine(config)
    return engine, wasmtime.Module(engine, Path(__file__).with_name("core.wasm").read_bytes())


def _bind(function: wasmtime.Func, store: wasmtime.Store) -> Callable[[], object]:
    """Return a call of a function without parameters or results.

    `Func.__call__` inspects the signature each time, which takes longer than simulating a message. The C API avoids
    that, but wasmtime does not publish its handles, so the slow call remains as a fallback.
    """
    try:
        call = ctypes.PyDLL(wasmtime._ffi.dll._name).wasmtime_func_call_unchecked
        context, handle = store._context(), ctypes.byref(function._func)
    except AttributeError:
        return partial(function, store)
    trap = ctypes.c_void_p()
    call.restype = ctypes.c_void_p
    return partial(call, ctypes.cast(context, ctypes.c_void_p), handle, None, None, ctypes.byref(trap))


class Core:
    """The state of all ports and connections of one simulation."""

    def __init__(self) -> None:
        engine, module = load_module()
        self._store = wasmtime.Store(engine)
        exports = wasmtime.Instance(self._store, module, []).exports(self._store)
        memory, advance = exports["memory"], exports["advance"]
        assert isinstance(memory, wasmtime.Memory) and isinstance(advance, wasmtime.Func)
        self._exports, self._base = exports, ctypes.addressof(memory.data_ptr(self._store).contents)
        self._advance = _bind(advance, self._store)
        self._exchange = self.map_array("get_exchange", _WORDS + CAPACITY)
        self._commands: list[float] = []
        self._time = 0.0
        """Time of the queued commands."""

    def map_array(self, getter: str, length: int) -> memoryview[float]:
        """Return a view of the numbers at the address that `getter` returns. It must not outlive this instance."""
        function = self._exports[getter]
        assert isinstance(function, wasmtime.Func)
        address = self._base + function(self._store) % 2**32
        return memoryview((ctypes.c_char * (_WORD_SIZE * length)).from_address(address)).cast("B").cast("d")

    def submit(self, now: float, words: tuple[float, ...]) -> None:
        """Queue a command and its arguments for execution at time `now`."""
        if self._commands and (now != self._time or len(self._commands) + len(words) > CAPACITY):
            self.advance(-math.inf)
        self._time = now
        self._commands += words

    def catch_up(self, now: float) -> None:
        """Execute the queued commands and run until `now`. Notifications are kept for the next `advance`."""
        self.advance(-math.inf)
        self._time = now
        self.advance(-math.inf)

    def advance(self, limit: float) -> list[float]:
        """Execute the queued commands and run until `limit`, or until there are notifications, which are returned.

        Raises:
            PacketModelError: If the model runs out of memory.
        """
        exchange, commands = self._exchange, self._commands
        exchange[_TIME], exchange[_LIMIT], exchange[_COUNT] = self._time, limit, len(commands)
        if commands:
            exchange[_WORDS : _WORDS + len(commands)] = array("d", commands)
            commands.clear()
        self._advance()
        if not (count := exchange[_COUNT]):
            return []
        if count < 0:  # the call did not return normally
            size = _choose_memory_size()
            fix = "set sim: {model: flow}" if size == _MAX_MEMORY else "raise ulimit -v, or set sim: {model: flow}"
            raise PacketModelError(f"the packet model exceeded its {size / 2**30:.2g} GiB of memory; {fix}")
        return list(exchange[_WORDS : _WORDS + int(count)])

    @property
    def now(self) -> float:
        """The time of the last event."""
        return self._exchange[_TIME]
