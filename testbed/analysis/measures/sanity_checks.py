"""Algorithms that never delivered a model, or had none evaluated: their workers trained alone, or did nothing."""

from __future__ import annotations

from itertools import permutations

from testbed.analysis.durations import in_words
from testbed.network.routes import bottleneck, round_trip
from testbed.record.results import Results
from testbed.spec.run import RunSpec

WIRE_OVERHEAD = 1514 / 1448
"""bytes on the wire per byte of a message, with full TCP segments."""
CONTROL = 1e-4
"""share of a model's size up to which a message is control traffic; even sparse updates are larger."""


def undelivered(results: Results) -> list[str]:
    """Return algorithms whose workers sent or waited, but which never delivered a model in any finished run."""
    if results.done.empty or not results.specs:
        return []
    model = _model_bytes(results)
    communicating = set(results.spans["algorithm"][results.spans["phase"] != "compute"])
    largest = results.messages.groupby("algorithm")["bytes"].max()
    arrived = {str(label): float(size) for label, size in largest.items()}
    labels = [label for label in dict.fromkeys(results.done["algorithm"]) if label in communicating]
    return [label for label in labels if arrived.get(label, 0.0) <= CONTROL * model]


def unevaluated(results: Results) -> list[str]:
    """Return algorithms of which only the initial model was evaluated, though there was time for more."""
    initial = results.metrics["time"] == 0
    first, later = (set(results.metrics["algorithm"][rows]) for rows in (initial, ~initial))
    ends = results.ends
    lasted = {
        label
        for (label, seed), run in results.specs.items()
        if not run.algorithm.programs and ends.get((label, seed), run.horizon.time) >= 2 * run.horizon.evaluate_every
    }
    return [label for label in dict.fromkeys(results.done["algorithm"]) if label in lasted & first - later]


def undelivered_in_words(results: Results) -> str:
    """For example "No model was delivered within 60 s (ssgd): one transfer takes at least 62 min"; empty if all did."""
    labels = undelivered(results)
    if not labels:
        silent = ", ".join(unevaluated(results))
        why = "its first round takes longer than the run, or it never calls node.snapshot"
        return f"Only the initial model was evaluated ({silent}): {why}" if silent else ""
    run = next(iter(results.specs.values()))
    size = _model_bytes(results)
    said = f"No model was delivered within {run.horizon.time:g} s ({', '.join(labels)})"
    if not size:
        return said
    seconds = _fastest_transfer(run, size)
    return f"{said}: " + (f"one transfer takes at least {in_words(seconds)}" if seconds >= 1 else "rounds take longer")


def _model_bytes(results: Results) -> float:
    """Return the bytes of a model as a message; 0 if the records do not tell."""
    load = next(iter(results.specs.values())).workload
    if load.payload is not None:
        return load.payload * load.scale
    sent = results.spans[(results.spans["phase"] == "send") & (results.spans["peer"] != "")]
    return float(sent["bytes"].max()) if len(sent) else 0.0


def _fastest_transfer(run: RunSpec, size: float) -> float:
    """Return the seconds that so many bytes take between the two best connected nodes, without other traffic."""
    network = run.network
    ends = [(network.server, worker) for worker in network.workers] if network.server else []
    pairs = ends or list(permutations(network.workers, 2))
    times = [
        round_trip(network, a, b) / 2 + 8 * WIRE_OVERHEAD * size / rate
        for a, b in pairs
        if a and a != b and (rate := bottleneck(network, a, b))
    ]
    return min(times, default=0.0)
