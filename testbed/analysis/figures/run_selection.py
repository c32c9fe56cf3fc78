"""Selection of a single run, for figures that show one run rather than a comparison."""

from __future__ import annotations

from dataclasses import replace

from testbed.record.results import Results
from testbed.spec.run import RunSpec


def one_run(results: Results, algorithm: str | None = None, seed: int | None = None) -> Results | None:
    """Return the first finished run, of that algorithm and seed if given; None if no run has finished.

    ValueError if there are finished runs, but none that matches.
    """
    done = results.done
    if done.empty:
        return None
    fits = (done["algorithm"] == algorithm) | (algorithm is None)
    fits &= (done["seed"] == seed) | (seed is None)
    if not fits.any():
        available = ", ".join(f"{run.algorithm} seed {run.seed}" for run in done.itertuples())
        wanted = " ".join(filter(None, [algorithm, "" if seed is None else f"seed {seed}"]))
        raise ValueError(f"no finished run of {wanted}; choose one of: {available}")
    first = done[fits].iloc[0]
    return results.of_run(str(first["algorithm"]), int(first["seed"]))


def spec_of(run: Results) -> RunSpec:
    """Return the spec of what `one_run` returned, with the horizon set to when the run ended."""
    ((key, spec),) = run.specs.items()
    return replace(spec, horizon=replace(spec.horizon, time=run.ends.get(key, spec.horizon.time)))


def run_name(run: Results) -> str:
    """Return, for example, "ssgd, seed 1"."""
    first = run.runs.iloc[0]
    return f"{first['algorithm']}, seed {first['seed']}"


def ordered_nodes(run: Results, nodes: set[str]) -> list[str]:
    """Sort `nodes` for figures: workers last, in rank order."""
    workers = [worker for worker in spec_of(run).network.workers if worker in nodes]
    return [*sorted(nodes - set(workers)), *workers]
