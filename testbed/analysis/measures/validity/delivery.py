"""Whether models were delivered and evaluated, and whether their messages had the intended size."""

from __future__ import annotations

from itertools import permutations

import pandas as pd

from testbed.analysis.measures.activity import find_ring_pieces
from testbed.network.routes import compute_rtt, get_connection_rate
from testbed.record.results import Results
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec

CONTROL_SIZE_RATIO = 1e-4
"""Maximum size of a control message as a fraction of the model size. Even sparse updates are larger."""
MAX_EXCESS = 0.05
"""Warning threshold for excess traffic, as a fraction of the payload model's traffic."""


def find_undelivered(results: Results) -> list[str]:
    """Return the algorithms that tried to communicate but delivered no model in any finished run."""
    if results.done.empty or not results.specs:
        return []
    model_size = get_model_size(results)
    communicating = set(results.spans["algorithm"][results.spans["phase"] != "compute"])
    largest = results.messages.groupby("algorithm")["bytes"].max()
    max_sizes = {str(label): float(size) for label, size in largest.items()}
    if any(size <= CONTROL_SIZE_RATIO * model_size for size in max_sizes.values()):
        pieces = results.messages[find_ring_pieces(results.messages)]
        shards = pieces.groupby(["algorithm", "seed", "source", "tag", "version"], observed=True)["bytes"].sum()
        for label, size in shards.groupby("algorithm", observed=True).max().items():
            max_sizes[str(label)] = max(max_sizes[str(label)], float(size))
    labels = [label for label in dict.fromkeys(results.done["algorithm"]) if label in communicating]
    return [label for label in labels if max_sizes.get(label, 0.0) <= CONTROL_SIZE_RATIO * model_size]


def find_initial_rows(results: Results) -> pd.Series:
    """Return a mask of the evaluations of the initial model. Only on `sim` is their time exactly 0."""
    metrics = results.metrics
    programs = [label for label, run in results.specs_by_label.items() if run.algorithm.programs]
    start = metrics.groupby(["algorithm", "seed"], observed=True)["time"].transform("min")
    is_first = (metrics["time"] == start) & (metrics["version"] == 0) & ~metrics["algorithm"].isin(programs)
    return is_first | (metrics["time"] == 0)


def find_unevaluated(results: Results) -> list[str]:
    """Return the algorithms that had only the initial model evaluated, in two intervals or a limit of samples."""
    initial = find_initial_rows(results)
    first, later = (set(results.metrics["algorithm"][rows]) for rows in (initial, ~initial))
    ends = results.ends
    eligible = {
        label
        for (label, seed), run in results.specs.items()
        if not run.algorithm.programs
        and (run.max_samples or ends.get((label, seed), run.horizon.time) >= 2 * run.horizon.evaluate_every)
    }
    return [label for label in dict.fromkeys(results.done["algorithm"]) if label in eligible & first - later]


def get_model_size(results: Results) -> float:
    """Return the size of a model message in bytes, or 0 if it is unknown."""
    workload = next(iter(results.specs.values())).workload
    if workload.payload is not None:
        return workload.payload * workload.scale
    sent = results.spans[(results.spans["phase"] == "send") & (results.spans["peer"] != "")]
    return float(sent["bytes"].max()) if len(sent) else 0.0


def estimate_transfer_time(run: RunSpec, size: float) -> float:
    """Return the time in seconds to send `size` bytes between the best-connected nodes on an idle network."""
    network = run.network
    if network.has_unknown_routes:
        return 0.0
    server_pairs = [(network.server, worker) for worker in network.workers] if network.server else []
    pairs = server_pairs or list(permutations(network.workers, 2))
    times = [
        compute_rtt(network, a, b) / 2 + 8 * network.framing.overhead * size / rate
        for a, b in pairs
        if a and a != b and (rate := get_connection_rate(network, a, b))
    ]
    return min(times, default=0.0)


def find_oversized(results: Results) -> dict[str, float]:
    """Return the ratio of sent to intended bytes for each algorithm that exceeds `MAX_EXCESS`."""
    if not any(run.workload.payload_shapes and ENGINES[run.engine].emulated for run in results.specs.values()):
        return {}
    notes = results.notes[results.notes["name"] == "payload_excess"].sort_values("time")
    latest = notes.groupby(["algorithm", "seed", "node"], observed=True)["value"].last()
    worst = latest.groupby("algorithm", observed=True).max()
    return {str(label): 1 + float(excess) for label, excess in worst.items() if excess > MAX_EXCESS}
