"""Reuse of a finished run with another score, weighting, graph or start, if that cannot have changed it.

These settings apply to all algorithms of an experiment, although each affects only some.
"""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

lazy import pandas as pd

from testbed.spec.horizon import AVERAGE, CONSENSUS
from testbed.spec.run import EQUAL, RunSpec

MAX_HEADER_BYTES = 1000
"""Size up to which a message is taken to have no model, unless the models are as small."""


def adopt_inert_settings(stored: RunSpec, run: RunSpec, run_dir: Path) -> RunSpec:
    """Return a finished run's spec with those settings of `run` that would have left its training the same."""
    with suppress(OSError, ValueError, KeyError):  # a run whose tables are unreadable is repeated
        scores = {stored.horizon.score, run.horizon.score}
        if scores == {AVERAGE, CONSENSUS} and not _may_supply_average(stored, run_dir):
            stored = replace(stored, horizon=replace(stored.horizon, score=run.horizon.score))
        if stored.workload.weighting != run.workload.weighting and _has_same_weights(stored, run, run_dir):
            stored = replace(stored, workload=replace(stored.workload, weighting=run.workload.weighting))
        if stored.same_start != run.same_start and not _may_send_initial_model(stored, run_dir):
            stored = replace(stored, same_start=run.same_start)
    if _has_renamed_graph(stored, run):
        stored = replace(stored, algorithm=replace(stored.algorithm, hyper=run.algorithm.hyper))
    if stored.algorithm.programs and run.horizon.is_growing:  # programs report their own scores
        new = run.horizon
        horizon = replace(stored.horizon, evaluate_every=new.evaluate_every, max_interval=new.max_interval)
        stored = replace(stored, horizon=horizon)
    return stored


def _has_renamed_graph(stored: RunSpec, run: RunSpec) -> bool:
    """Return whether only the name of a graph differs, as that of `ring` and `bipartite` does for four workers."""
    old, new = stored.algorithm, run.algorithm
    if old.hyper == new.hyper or old.is_custom or old.name != new.name:
        return False
    if old.hyper | {"graph": None} != new.hyper | {"graph": None}:
        return False
    if not {old.traits.graph, new.traits.graph} <= {"ring", "exponential", "bipartite", "complete"}:
        return False
    return old.resolve_traits(run.network).edges == new.resolve_traits(run.network).edges


def _may_supply_average(run: RunSpec, run_dir: Path) -> bool:
    if run.algorithm.programs:
        return False
    if not run.algorithm.is_custom:
        return bool(run.algorithm.traits.supplies_average)
    messages = _read_table(run_dir, "messages")  # only a server can, and a subclass may inherit a wrong trait
    return not {*messages["source"], *messages["target"]} <= set(run.network.workers)


def _has_same_weights(stored: RunSpec, run: RunSpec, run_dir: Path) -> bool:
    if stored.algorithm.programs:
        return True
    weightings = (stored.workload.weighting, run.workload.weighting)
    if weightings == (EQUAL, "") and not run.workload.may_have_unequal_shards(run.network):
        return True
    traits = stored.algorithm.traits
    applied = {weighting or traits.weighting for weighting in weightings if traits.follows_weighting}
    if len(applied) <= 1 and not stored.algorithm.is_custom and not stored.workload.training_metrics:
        return True
    return _read_table(run_dir, "classes").groupby("node")["samples"].sum().nunique() == 1


def _may_send_initial_model(run: RunSpec, run_dir: Path) -> bool:
    """Return whether a server sent a model of version 0, or sent one before it had received anything."""
    messages = _read_table(run_dir, "messages")
    if messages.empty:  # unless the workers trained alone, their first model was still under way
        return not (_read_table(run_dir, "spans")["phase"] == "compute").any()
    workers = run.network.workers
    sent = messages[~messages["source"].isin(workers) & messages["target"].isin(workers)]
    if not run.same_start:  # otherwise, a header stood for the model
        sent = sent[sent["bytes"] > min(MAX_HEADER_BYTES, messages["bytes"].max() / 2)]
    first_arrivals = messages.groupby("target")["arrived"].min()
    is_reply = sent["sent"].to_numpy() >= first_arrivals.reindex(sent["source"]).to_numpy()
    return bool((sent["version"] == 0).any() or not is_reply.all())


def _read_table(run_dir: Path, name: str) -> pd.DataFrame:
    return pd.read_parquet(run_dir / f"{name}.parquet")
