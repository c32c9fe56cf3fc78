"""Run selection for single-run figures."""

import statistics
from dataclasses import replace

import pandas as pd

from testbed.analysis.algorithm_names import get_display_names
from testbed.analysis.comparison import Comparison
from testbed.record.results import Results
from testbed.spec.run import RunSpec


def select_run(results: Results, algorithm: str | None = None, seed: int | None = None) -> Results | None:
    """Return the first finished run that matches `algorithm` and `seed`, or None if no run has finished.

    Raises:
        ValueError: If there are finished runs but none matches.
    """
    done = results.done
    if done.empty:
        return None
    matches = (done["algorithm"] == algorithm) | (algorithm is None)
    matches &= (done["seed"] == seed) | (seed is None)
    if not matches.any():
        available = ", ".join(f"{run.algorithm} seed {run.seed}" for run in done.itertuples())
        requested = " ".join(filter(None, [algorithm, "" if seed is None else f"seed {seed}"]))
        raise ValueError(f"no finished run of {requested}; choose one of: {available}")
    first = done[matches].iloc[0]
    return results.of_run(str(first["algorithm"]), int(first["seed"]))


def analyse_run(
    source: Results | Comparison, algorithm: str | None = None, seed: int | None = None
) -> Comparison | None:
    """Return the comparison of the run that `select_run` selects. That of a single run is reused, with its caveats."""
    comparison = Comparison.of(source)
    run = select_run(comparison.results, algorithm, seed)
    if run is None:
        return None
    return comparison if run is comparison.results else Comparison(run)


def select_worker_phases(comparison: Comparison) -> tuple[pd.DataFrame, str]:
    """Return the `worker_phases` of each algorithm's first finished run, and a name for these runs such as "seed 1".

    A mean over seeds would blur the roles that a seed assigns, such as AD-PSGD's active and passive workers.
    """
    results = comparison.results
    done = results.done
    done = done[done["algorithm"].isin(comparison.worker_phases["algorithm"])]
    seeds = {str(label): int(seed) for label, seed in done.groupby("algorithm", sort=False)["seed"].first().items()}
    if not seeds:
        return comparison.worker_phases, ""
    frames = [Comparison(results.of_run(label, seed)).worker_phases for label, seed in seeds.items()]
    usual = statistics.mode(seeds.values())
    others = [f"seed {seed} for {comparison.display_names[label]}" for label, seed in seeds.items() if seed != usual]
    name = f"seed {usual} ({', '.join(others)})" if others else f"seed {usual}"
    return pd.concat([frame for frame in frames if len(frame)] or frames, ignore_index=True), name


def get_run_spec(run: Results) -> RunSpec:
    """Return the spec of a single run, with the horizon set to its actual end time."""
    ((key, spec),) = run.specs.items()
    return replace(spec, horizon=replace(spec.horizon, time=run.ends.get(key, spec.horizon.time)))


def format_run(run: Results) -> str:
    """Return the display name of a single run, such as "FedAvg, seed 1"."""
    first = run.runs.iloc[0]
    return f"{get_display_names(run)[first['algorithm']]}, seed {first['seed']}"
