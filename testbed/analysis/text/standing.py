"""Where an algorithm stands in one combination of a sweep, in words."""

from __future__ import annotations

from math import isinf

from testbed.analysis.measures.leaderboard import Standing


def standing_in_words(one: Standing) -> str:
    """For example "2nd, 1.3x behind nbsync (41 s against 31.5 s)"."""
    if isinf(one.time):
        if not one.rival:
            return "nobody arrives"
        missed = f"ends after {one.limit:.3g} s" if one.limit < one.rival_time else "does not arrive"
        return f"{missed}; {one.rival} takes {one.rival_time:.3g} s"
    if not one.rival:
        return f"1st, after {one.time:.3g} s; nobody else arrives"
    times = f"({one.time:.3g} s against {one.rival_time:.3g} s)"
    if not one.apart:
        return f"perhaps as fast as {one.rival} {times}"
    if one.place == 1:
        return f"1st, {one.rival_time / one.time:.2g}x ahead of {one.rival} {times}"
    place = "behind all that are known" if one.place > one.others else _ordinal(one.place)
    return f"{place}, {one.time / one.rival_time:.2g}x behind {one.rival} {times}"


def _ordinal(number: int) -> str:
    """For example "2nd"."""
    ending = {1: "st", 2: "nd", 3: "rd"}.get(number % 10, "th")
    return f"{number}{'th' if number % 100 in (11, 12, 13) else ending}"
