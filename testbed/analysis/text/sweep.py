"""Descriptions of algorithm rankings in a sweep, overall and per combination."""

from __future__ import annotations

import math
from collections import Counter

from testbed.analysis.measures.leaderboard import Standing
from testbed.analysis.measures.speedup import times_less
from testbed.analysis.measures.summary import AlgorithmSummary, Summary
from testbed.analysis.measures.sweep import Swept, ahead_in, leaders, winner
from testbed.analysis.text.formatting import join_truncated
from testbed.analysis.text.headline import CANNOT_RANK, NOTHING, answer
from testbed.analysis.text.link_speed import speeds_in_words

NAMED = 3
"""Maximum number of algorithms named in the headline of a sweep with many algorithms."""
MAX_TIED = 2
"""Maximum number of algorithms named as tied with the fastest."""


def verdict(sweep: Swept) -> str:
    """Summarise a sweep, as in "nbsync reaches 80% first in 7 of 12 combinations, fedavg in 3; 2 are undecided."

    With many algorithms, most combinations end in a tie, so ties count as wins.
    """
    if sweep.speeds:
        return speeds_in_words(sweep.speeds)
    if len(sweep.parts) == 1:
        return answer(sweep.parts[0][1])
    ranking = _describe_wins(sweep)
    if any(result.seeds == 1 for _, summary in sweep.parts for result in summary.algorithms):
        ranking += " With one seed, the spread is unknown."
    if num_solved := sum(summary.control_reached for _, summary in sweep.parts):
        scope = f"in {num_solved} of {len(sweep.parts)} combinations"
        return f"{ranking} The control reaches {sweep.goal} without communicating {scope}, where {CANNOT_RANK}."
    return ranking


def _describe_wins(sweep: Swept) -> str:
    wins = Counter(winner(summary) for _, summary in sweep.parts)
    undecided, total = wins.pop("", 0), len(sweep.parts)
    if sweep.crowded and (leading := ahead_in(sweep)):
        counts = [(label, len(combinations)) for label, combinations in leading.items()][:NAMED]
        rank = "first or ties for first"
        suffix = f". {wins.total() or 'None'} {'has' if wins.total() < 2 else 'have'} a clear winner"
    elif wins:
        counts, rank = wins.most_common(), "first"
        suffix = f"; {undecided} {'is' if undecided == 1 else 'are'} undecided" if undecided else ""
    else:
        return f"No algorithm clearly reaches {sweep.goal} first in any of {total} combinations."
    (best, num_wins), *rest = counts
    others = "".join(f", {label} in {count}" for label, count in rest)
    return f"{best} reaches {sweep.goal} {rank} in {num_wins} of {total} combinations{others}{suffix}."


def first_in_words(summary: Summary) -> str:
    """Return the label of the fastest algorithm, or "-" if none reaches the target."""
    return next((result.algorithm for result in leaders(summary)), NOTHING)


def factor_between(first: AlgorithmSummary, other: AlgorithmSummary) -> str:
    """Format the speedup of `first` over `other` as "1.4x", or "" if the initial model already meets the target."""
    factor = times_less(first.time.middle, other.time.middle)
    return f"{factor:.2g}x" if math.isfinite(factor) else ""


def lead_in_words(summary: Summary, width: float = math.inf) -> str:
    """Describe the lead of the fastest algorithm: "1.4x ahead of fedavg", or "or ssgd, asgd and 3 more" for a tie.

    Returns:
        The longest variant that fits in `width` characters, or "" if none does.
    """
    return next((text for text in _list_lead_variants(summary) if len(text) <= width), "")


def _list_lead_variants(summary: Summary) -> list[str]:
    """Return descriptions of the lead, longest first."""
    if not (fastest := leaders(summary)):
        return [f"{summary.goal} not reached"]
    if tied := [result.algorithm for result in fastest[1:]]:
        return [*(f"or {join_truncated(tied, limit)}" for limit in range(MAX_TIED, 0, -1)), f"or {len(tied)} more"]
    slower = [result for result in summary.ranked[1:] if result.reached]
    if not slower or math.isinf(slower[0].time.middle):
        return ["others rarely reach it" if slower else "others miss the target"]
    lead = f"{factor_between(fastest[0], slower[0])} ahead".lstrip()
    return [f"{lead} of {slower[0].algorithm}", lead]


def standing_in_words(entry: Standing) -> str:
    """Describe a leaderboard entry, such as "2nd, 1.3x behind nbsync (41 s vs 31.5 s)"."""
    if math.isinf(entry.time):
        if not entry.rival:
            return "no algorithm reaches the target"
        status = f"ends after {entry.limit:.3g} s" if entry.limit < entry.rival_time else "misses the target"
        return f"{status}; {entry.rival} takes {entry.rival_time:.3g} s"
    if not entry.rival:
        return f"1st, after {entry.time:.3g} s; others miss the target"
    times = f"({entry.time:.3g} s vs {entry.rival_time:.3g} s)"
    if not entry.apart:
        return f"no significant difference from {entry.rival} {times}"
    if entry.place == 1:
        return f"1st, {entry.rival_time / entry.time:.2g}x ahead of {entry.rival} {times}"
    suffix = "th" if entry.place % 100 in (11, 12, 13) else {1: "st", 2: "nd", 3: "rd"}.get(entry.place % 10, "th")
    rank = "behind all ranked algorithms" if entry.place > entry.others else f"{entry.place}{suffix}"
    return f"{rank}, {entry.time / entry.rival_time:.2g}x behind {entry.rival} {times}"
