"""Run selection for single-run figures."""

from __future__ import annotations

from dataclasses import replace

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


def get_run_spec(run: Results) -> RunSpec:
    """Return the spec of a single run, with the horizon set to its actual end time."""
    ((key, spec),) = run.specs.items()
    return replace(spec, horizon=replace(spec.horizon, time=run.ends.get(key, spec.horizon.time)))


def format_run(run: Results) -> str:
    """Return the display name of a single run, such as "FedAvg, seed 1"."""
    first = run.runs.iloc[0]
    return f"{get_display_names(run)[first['algorithm']]}, seed {first['seed']}"
