"""The names in `ryu.app.wsgi`. Applications can register their request handlers, but no request ever arrives."""

from collections.abc import Callable
from typing import Any


class _Unused:
    """An object that only a request would use."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        pass


class _Sink:
    """A route table or a set of clients. It accepts any call, and can be used as a context manager."""

    def __getattr__(self, name: str) -> Callable[..., _Sink]:
        return lambda *args, **kwargs: self

    def __enter__(self) -> _Sink:
        return self

    def __exit__(self, *args: object) -> None:
        pass


class WSGIApplication:
    """A context that serves nothing."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        self.mapper = _Sink()
        self.websocketmanager = _Sink()
        self.registory: dict[str, Any] = {}  # Ryu's spelling

    def register(self, controller: type, data: Any = None) -> None:
        """Accept a class of request handlers."""
        self.registory[controller.__name__] = data


def route(*args: Any, **kwargs: Any) -> Callable[[Any], Any]:
    """Return a decorator that leaves a request handler unchanged."""
    return lambda handler: handler


def rpc_public(method: Any) -> Any:
    """Leave a remote procedure unchanged."""
    return method


ControllerBase = Request = Response = WebSocketRPCClient = WebSocketRPCServer = _Unused
websocket = route
