"""The states through which a script takes a link, or a part of one."""

import math
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple


class Moment(NamedTuple):
    """A time in a run, in seconds. `order` separates times that are unknown, and therefore infinite."""

    time: float
    order: int = 0

    @classmethod
    def of_step(cls, step: Mapping[str, Any]) -> Moment:
        """Return the moment of a step of the script; see `Timeline.resolve`."""
        return cls(step["at"], step["num_uses"] if step["at"] == math.inf else 0)


START = Moment(-math.inf)


class State[Value](NamedTuple):
    """A value from a moment on, and the line of the script that sets it."""

    moment: Moment
    value: Value
    line: int | None = None


type History[Value] = list[State[Value]]
"""States in chronological order. The first begins at `START`."""


def combine[First, Second, Result](
    first: History[First], second: History[Second], function: Callable[[First, Second], Result]
) -> History[Result]:
    """Return the history of a function of two values. It has one state per moment, and omits those that repeat."""
    firsts = {state.moment: state for state in first}
    seconds = {state.moment: state for state in second}
    left, right = first[0], second[0]
    result: History[Result] = []
    for moment in sorted(firsts.keys() | seconds.keys()):
        left = firsts.get(moment, left)
        right = seconds.get(moment, right)
        value = function(left.value, right.value)
        if not result or value != result[-1].value:
            result.append(State(moment, value, left.line if left.moment == moment else right.line))
    return result
