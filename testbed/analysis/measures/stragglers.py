"""Which workers hold up synchronous rounds, derived from who waited for which message.

A worker is idle between two steps until a message arrives: from a peer, or from a server that has itself been waiting.
Where the gathering node had all messages of the round but one, the round waited for that one's sender, from the message
before it until it arrived. A message that no node waited for, such as that of a worker left out by a quorum, holds up
nobody, however late it is. Neither does one for which a server waits while all workers compute.
"""

from __future__ import annotations

from dataclasses import dataclass

import pandas as pd

from testbed.analysis.measures.curves import RUN
from testbed.analysis.measures.intervals import union_length
from testbed.analysis.measures.phases import NO_ENDS, Ends

MOST_NAMED = 3
"""workers named in a sentence where no single one is to blame."""
NEGLIGIBLE = 0.01
"""share of the time below which waiting is not reported."""
WAKE_UP = 0.05
"""seconds within which a waiting process has a message that arrived, even in real time on a busy machine."""
DEADLINE = ""
"""in place of a worker's name: a deadline ended the wait, not a message."""


@dataclass(frozen=True)
class Waits:
    """Shares of the run's time in which workers were idle and only one thing was missing; means over seeds."""

    shares: dict[str, float]
    """This worker's message was missing. The largest share comes first."""
    deadlines: float = 0.0
    """Rounds waited for a deadline, which then left some worker out."""

    @property
    def total(self) -> float:
        return sum(self.shares.values())

    @property
    def culprit(self) -> str:
        """The worker that costs more than all others and deadlines together; empty where none does."""
        first = next(iter(self.shares), "")
        return first if first and self.shares[first] > max(NEGLIGIBLE, 0.5 * (self.total + self.deadlines)) else ""


def waits_in_words(held_up: Waits) -> str:
    """Say whom rounds wait for; empty where that is nobody, or there are no rounds."""
    if held_up.deadlines > max(NEGLIGIBLE, held_up.total):
        return f"Rounds wait for a deadline {100 * held_up.deadlines:.0f} % of the time."
    if held_up.total < NEGLIGIBLE:
        return ""
    shares = {worker: f"{100 * share:.0f} %" for worker, share in held_up.shares.items()}
    if worker := held_up.culprit:
        return f"Rounds wait for {worker}: {shares[worker]} of the time, only its message is missing."
    largest = [f"{worker} {share}" for worker, share in list(shares.items())[:MOST_NAMED] if share != "0 %"]
    named = f": {', '.join(largest)} of the time" if largest else ""
    return f"Rounds wait for different workers in turn{named}."


def waits(spans: pd.DataFrame, messages: pd.DataFrame, horizon: float, ends: Ends = NO_ENDS) -> Waits:
    """Measure the waits in one algorithm's records. Empty where no worker ever waits for a round of several messages.

    `ends` holds the ends of runs that ended before the `horizon`.
    """
    of_run = dict(iter(messages.groupby(RUN)))
    shares, runs = pd.Series(dtype=float), 0
    for key, mine in spans.groupby(RUN):
        label, seed = key
        length = ends.get((str(label), int(str(seed))), horizon)
        shares = shares.add(_blocked_seconds(mine, of_run.get(key, messages.iloc[:0])) / length, fill_value=0.0)
        runs += 1
    shares = (shares / max(1, runs)).sort_index().sort_values(ascending=False, kind="stable")
    by_worker = {str(worker): float(share) for worker, share in shares.items() if worker != DEADLINE and share > 0}
    return Waits(by_worker, float(shares.get(DEADLINE, 0.0)))


def _blocked_seconds(spans: pd.DataFrame, messages: pd.DataFrame) -> pd.Series[float]:
    """Return seconds of one run in which only one message was missing, by its sender."""
    workers = spans["node"][spans["phase"] == "compute"].unique()
    rounds = _held_up_rounds(spans, _arrivals(messages))
    seconds = {key: union_length(one["since"], one["until"]) for key, one in rounds.groupby(["whose", "by"])}
    # Where workers gather for themselves, take their mean.
    shared = {key: each / (len(workers) if key[1] in workers else 1) for key, each in seconds.items()}
    return pd.Series(shared, dtype=float).groupby(level=0).sum() if shared else pd.Series(dtype=float)


def awaited_messages(spans: pd.DataFrame, messages: pd.DataFrame) -> pd.DataFrame:
    """Return the messages that one run's rounds waited for last: columns source, target, sent, arrived."""
    arrived = _arrivals(messages)
    rounds = _held_up_rounds(spans, arrived)
    rounds = rounds.loc[rounds["whose"] != DEADLINE, ["by", "until", "whose"]]
    found = _join_latest(rounds, "until", ["whose", "by"], arrived, "arrived", ["source", "target"])
    return found[["source", "target", "sent", "arrived"]].dropna().drop_duplicates()


def _held_up_rounds(spans: pd.DataFrame, arrived: pd.DataFrame) -> pd.DataFrame:
    """Return the rounds that kept a worker idle, as in `_wait_ends`, and in `start` since when it was idle."""
    computing = spans[spans["phase"] == "compute"]
    workers = computing["node"].unique()
    # The message that ended each idle period, and the node that had gathered before that: the server, or the worker.
    idle = _join_latest(_idle_periods(computing), "end", ["node"], arrived, "arrived", ["target"])
    idle = idle[idle["arrived"] >= idle["start"]]
    itself = idle["source"].isin(workers)
    idle = idle[["node", "start", "end"]].assign(
        gatherer=idle["node"].where(itself, idle["source"]), at=idle["end"].where(itself, idle["sent"])
    )
    idle = _join_latest(idle, "at", ["gatherer"], _wait_ends(spans[spans["phase"] == "recv"], arrived), "until", ["by"])
    idle = idle[idle["whose"].notna() & (idle["whose"] != idle["node"]) & (idle["until"] >= idle["start"])]
    # One message may end the idle periods of many workers: the earliest start counts.
    rounds = idle.groupby(["by", "until", "whose"], as_index=False)[["start", "since"]].min()
    rounds["since"] = rounds[["start", "since"]].max(axis=1)
    return rounds


def _idle_periods(computing: pd.DataFrame) -> pd.DataFrame:
    """Return when workers were idle before a step: columns node, start, end."""
    steps = computing.sort_values(["node", "start"], kind="stable")
    before = steps.groupby("node")["end"].shift(fill_value=0.0)
    periods = pd.DataFrame({"node": steps["node"], "start": before, "end": steps["start"]})
    return periods[periods["end"] > periods["start"]]


def _arrivals(messages: pd.DataFrame) -> pd.DataFrame:
    """Return the messages that arrived, by time, and in `before` when the previous one of the same round did, if any.

    A round is all messages with one tag and version that one node receives from different senders.
    """
    arrived = messages[messages["arrived"].notna()].sort_values("arrived", kind="stable")
    arrived = arrived[["source", "target", "tag", "version", "sent", "arrived"]].astype(
        {"source": "str", "target": "str"}
    )
    rounds = arrived.groupby(["target", "tag", "version"], observed=True, sort=False)
    return arrived.assign(before=rounds["arrived"].shift().where(rounds["source"].shift() != arrived["source"]))


def _wait_ends(waiting: pd.DataFrame, arrived: pd.DataFrame) -> pd.DataFrame:
    """Return how each wait for a message ended: columns by, since, until, whose.

    `whose` message was the only one missing from `since` on. It is DEADLINE where no message ended the wait, and
    missing where the message was not part of a round.
    """
    latest = arrived[["target", "arrived"]].rename(columns={"arrived": "latest"})
    waiting = _join_latest(waiting[["node", "peer", "start", "end"]], "end", ["node"], latest, "latest", ["target"])
    waiting, named = waiting.drop(columns="target"), waiting["peer"] != ""
    any_sender = _join_latest(waiting[~named], "end", ["node"], arrived, "arrived", ["target"])
    one_sender = _join_latest(waiting[named], "end", ["node", "peer"], arrived, "arrived", ["target", "source"])
    ended = pd.concat([any_sender, one_sender])
    in_time = (ended["arrived"] >= ended["start"]) & (ended["arrived"] >= ended["end"] - WAKE_UP)
    whose = ended["source"].where(ended["before"].notna()).where(in_time, DEADLINE)
    since = ended["before"].where(in_time, ended["latest"])
    return pd.DataFrame({"by": ended["node"], "since": since, "until": ended["end"], "whose": whose})


def _join_latest(
    left: pd.DataFrame, moment: str, left_by: list[str], right: pd.DataFrame, at: str, right_by: list[str]
) -> pd.DataFrame:
    """Join every row of `left` with the latest one of `right` up to that `moment`."""
    left, right = (frame.sort_values(time, kind="stable") for frame, time in ((left, moment), (right, at)))
    return pd.merge_asof(left, right, left_on=moment, right_on=at, left_by=left_by, right_by=right_by)
