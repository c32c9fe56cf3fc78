"""Who is first in one combination of a sweep, by how much, or who may be as fast."""

from __future__ import annotations

import math
from collections.abc import Iterator

from testbed.analysis.measures.speedup import times_less
from testbed.analysis.measures.summary import AlgorithmSummary, Summary
from testbed.analysis.measures.sweep import leaders
from testbed.analysis.text.headline import NOTHING

MOST = 2
"""algorithms that are named beside the first."""


def first_in_words(summary: Summary) -> str:
    """Name the first algorithm; "-" if nobody reaches the target."""
    return next((one.algorithm for one in leaders(summary)), NOTHING)


def factor_between(first: AlgorithmSummary, other: AlgorithmSummary) -> str:
    """For example "1.4x"; empty if the first needed no time, as its initial model had reached the target."""
    factor = times_less(first.time.middle, other.time.middle)
    return f"{factor:.2g}x" if math.isfinite(factor) else ""


def lead_in_words(summary: Summary, room: float = math.inf) -> str:
    """For example "1.4x ahead of fedavg", or "or ssgd, asgd and 3 more" if the lead over them is not significant.

    Less is said where there is `room` for fewer characters, and nothing if even that is too long.
    """
    return next((words for words in _leads(summary) if len(words) <= room), "")


def _leads(summary: Summary) -> Iterator[str]:
    """Yield what can be said, the longest first."""
    if not (ahead := leaders(summary)):
        yield f"nobody reaches {summary.goal}"
        return
    first, *others = ahead
    if others:
        for named in range(min(MOST, len(others)), 0, -1):
            more = f" and {len(others) - named} more" if len(others) > named else ""
            yield f"or {', '.join(other.algorithm for other in others[:named])}{more}"
        yield f"or {len(others)} more"
        return
    behind = [one for one in summary.ranked[1:] if one.reached]
    if not behind:
        yield "nobody else gets there"
    elif math.isinf(behind[0].time.middle):
        yield "others seldom get there"
    else:
        lead = f"{factor_between(first, behind[0])} ahead".lstrip()
        yield f"{lead} of {behind[0].algorithm}"
        yield lead
