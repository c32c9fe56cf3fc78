"""Containment of errors in explanations, checks and figures, so that finished runs always give their answer."""

import logging
import os
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from testbed.errors import UserError
from testbed.record.caveat import Caveat

STRICT_VARIABLE = "TESTBED_STRICT"
"""Environment variable that raises these errors if it is 1, as it is in the tests."""
log = logging.getLogger(__name__)


class ErrorGuard:
    """Turns an unexpected error in one part of an analysis into a warning. The other parts continue."""

    def __init__(self) -> None:
        self._by_cause: dict[str, Caveat] = {}

    @property
    def caveats(self) -> tuple[Caveat, ...]:
        """A warning for each distinct error so far."""
        return tuple(self._by_cause.values())

    @contextmanager
    def attempt(self, part: str) -> Iterator[None]:
        """Skip the rest of a block at an error. `part` names what is then missing, such as "the timelines"."""
        try:
            yield
        except UserError, OSError:  # these have their own messages, such as that of a full disk
            raise
        except Exception as error:
            if os.environ.get(STRICT_VARIABLE) == "1":
                raise
            self._warn(part, error)

    def call[**P, T](self, part: str, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T | None:
        """Return the result of a function, or None if it fails."""
        result = None
        with self.attempt(part):
            result = function(*args, **kwargs)
        return result  # noqa: RET504 - the block may be skipped

    def _warn(self, part: str, error: Exception) -> None:
        frame = traceback.extract_tb(error.__traceback__)[-1]
        message = str(error).strip().partition("\n")[0]
        cause = f"{type(error).__name__} at {Path(frame.filename).name}:{frame.lineno}: {message}"
        if cause in self._by_cause:
            return
        text = f"Could not produce {part} ({cause})"
        action = f"report this bug with the traceback from {STRICT_VARIABLE}=1"
        self._by_cause[cause] = Caveat("analysis", "warning", text, action=action)
        log.warning("%s.", self._by_cause[cause])
