"""A sweep in one sentence: which algorithm is first in how many combinations, or how fast links have to be."""

from __future__ import annotations

from collections import Counter

from testbed.analysis.measures.sweep import Swept, ahead_in, winner
from testbed.analysis.text.headline import CANNOT_RANK, answer
from testbed.analysis.text.link_speed import speeds_in_words

NAMED = 3
"""of many algorithms."""


def verdict(swept: Swept) -> str:
    """For example "nbsync reaches 80 % first in 7 of 12 combinations, fedavg in 3; 2 are undecided.".

    Of many algorithms, several are about as fast almost everywhere, and this says which are most often among them. A
    single combination gets its own answer.
    """
    if swept.speeds:
        return speeds_in_words(swept.speeds)
    if len(swept.parts) == 1:
        return answer(swept.parts[0][1])
    ranking = _count_wins(swept)
    if any(one.seeds == 1 for _, summary in swept.parts for one in summary.algorithms):
        ranking += " With one seed, the spread is unknown."
    if solved := sum(summary.control_reached for _, summary in swept.parts):
        where = f"in {solved} of {len(swept.parts)} combinations"
        return f"{ranking} The control reaches {swept.goal} without communicating {where}, where {CANNOT_RANK}."
    return ranking


def _count_wins(swept: Swept) -> str:
    goal, count = swept.goal, len(swept.parts)
    if swept.crowded and (ahead := ahead_in(swept)):
        (first, places), *others = [(one, len(where)) for one, where in ahead.items()][:NAMED]
        behind = "".join(f", {other} in {n}" for other, n in others)
        clear = sum(bool(winner(summary)) for _, summary in swept.parts)
        sure = f"{clear or 'None'} {'has' if clear < 2 else 'have'} a clear winner."
        return f"{first} reaches {goal} first, or may be as fast, in {places} of {count} combinations{behind}. {sure}"
    wins = Counter(winner(summary) for _, summary in swept.parts)
    undecided = wins.pop("", 0)
    if not wins:
        return f"Nobody surely reaches {goal} first in any of {count} combinations."
    (label, most), *rest = wins.most_common()
    parts = [
        f"{label} reaches {goal} first in {most} of {count} combinations",
        *(f"{other} in {n}" for other, n in rest),
    ]
    return ", ".join(parts) + (f"; {undecided} {'is' if undecided == 1 else 'are'} undecided." if undecided else ".")
