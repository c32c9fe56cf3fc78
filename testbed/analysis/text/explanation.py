"""Why an algorithm takes as long as it does: its pace, and what its workers do meanwhile."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import pandas as pd

from testbed.analysis.measures.milestones import milestones
from testbed.analysis.measures.phases import PHASES, worker_shares
from testbed.analysis.measures.stragglers import Waits
from testbed.record.results import Results

APART = 0.05
"""share of the time by which computing must differ to be given as the reason."""


def lead_in_words(one: str, other: str, computing: Mapping[str, float], held_up: Waits) -> str:
    """Sum up what sets two algorithms apart; empty where their workers compute for about as long.

    `computing` is the share of time spent computing, by algorithm; `held_up` says whom the workers of `other` wait for.
    """
    mine, theirs = (computing.get(label, 0.0) for label in (one, other))
    if mine < theirs + APART:
        return ""
    culprit = held_up.culprit
    # Where transfers take most of the remaining time, no single worker is the reason.
    because = f", as its rounds wait for {culprit}" if held_up.shares.get(culprit, 0.0) > 0.5 * (1 - theirs) else ""
    return f"{one}'s workers compute {100 * mine:.0f} % of the time, {other}'s {100 * theirs:.0f} %{because}."


def workers_time(results: Results, horizon: float) -> pd.DataFrame:
    """Return how every worker spent its time: columns algorithm, node and PHASES, as shares, mean over seeds.

    Workers are in the order of the network.
    """
    shares = worker_shares(results.spans, results.messages, horizon, results.ends)
    shares = shares.groupby(["algorithm", "node"])[list(PHASES)].mean()
    ranks = {worker: rank for run in results.specs.values() for rank, worker in enumerate(run.network.workers)}
    shares = shares.reset_index()
    return shares.sort_values("node", key=lambda names: names.map(ranks), kind="stable", ignore_index=True)


def without_messages(results: Results) -> Results:
    """Return the results without messages, for callers that need no bytes or energy: there may be millions of rows."""
    return replace(results, messages=results.messages.iloc[:0], power={})


def pace_in_words(results: Results, one: str, other: str) -> str:
    """Explain why `one` reached the target sooner than `other`: more samples a second, or fewer samples needed.

    Time is samples over pace, so the two ratios explain that of the times in full. Empty where one of them did not
    reach the target in most seeds, or did so at time 0.
    """
    medians = milestones(without_messages(results)).groupby("algorithm")[["time", "samples"]].median()
    if not {one, other} <= set(medians.index):
        return ""
    (time, samples), (their_time, their_samples) = (medians.loc[label].to_numpy(float) for label in (one, other))
    if not 0 < time < float("inf") or not 0 < their_time < float("inf") or not samples or not their_samples:
        return ""
    pace, their_pace = samples / time, their_samples / their_time
    needs = f"both need {samples:,.0f} for the target"
    if samples != their_samples:
        numbers = f"{samples:,.0f} against {their_samples:,.0f}"
        needs = f"it needs {samples / their_samples:.2f}x as many for the target ({numbers})"
    return (
        f"{one} is {their_time / time:.2f}x as fast as {other}: its workers process {pace / their_pace:.2f}x as "
        f"many samples a second ({pace:,.0f} against {their_pace:,.0f}), and {needs}."
    )
