"""Energy of workers, from what they did and what their devices use meanwhile.

A device uses its power while it computes, a smaller one for the rest of the time, and a number of joules for each byte
that it sends or receives. Bytes count as in bytes to target: all of a message when it is sent, or when it has arrived.
Where `scale` has shrunk the network, they are as many as they stand for. A host that dies uses nothing from then on.
"""

from __future__ import annotations

import math

import numpy as np
import numpy.typing as npt
import pandas as pd

from testbed.analysis.measures.curves import RUN
from testbed.analysis.measures.intervals import Numbers, covered_until, union
from testbed.analysis.measures.network_bytes import between_hosts, hosts
from testbed.record.results import Results
from testbed.spec.run import RunSpec

COLUMNS = ("node", "time", "computing", "waiting", "sent", "received", "energy")


def energy_by_host(results: Results, label: str, seed: int, times: npt.ArrayLike) -> pd.DataFrame:
    """Return what each host of one run has done and used by each of `times`: COLUMNS, in seconds, bytes and joules.

    Only hosts whose power is known have rows.
    """
    run, until = results.specs[label, seed], np.asarray(times, np.float64)
    spans, messages = (
        frame[(frame["algorithm"] == label) & (frame["seed"] == seed)] for frame in (results.spans, results.messages)
    )
    computed = dict(iter(spans[spans["phase"] == "compute"].groupby("node", observed=True)))
    moved = between_hosts(messages, run.workload.scale)
    sent, received = (
        dict(iter(moved.groupby(hosts(moved[end]))[[when, "bytes"]]))
        for end, when in (("source", "sent"), ("target", "arrived"))
    )
    rows = []
    for host, power in results.power.items():
        alive = np.minimum(until, _death(run, host))
        computing = _covered(computed[host], alive) if host in computed else np.zeros_like(alive)
        out, into = (
            _bytes_until(mine[host], until) if host in mine else np.zeros_like(until) for mine in (sent, received)
        )
        waiting = alive - computing
        joules = computing * power.computing + waiting * power.waiting + out * power.sent + into * power.received
        rows.append(pd.DataFrame(dict(zip(COLUMNS, (host, until, computing, waiting, out, into, joules), strict=True))))
    return pd.concat(rows, ignore_index=True) if rows else pd.DataFrame(columns=list(COLUMNS))


def energy_until(results: Results, label: str, seed: int, times: npt.ArrayLike) -> Numbers:
    """Return the joules that all hosts of one run together have used by each of `times`."""
    until = np.asarray(times, np.float64)
    of_hosts = energy_by_host(results, label, seed, until)["energy"].to_numpy(np.float64)
    together: Numbers = of_hosts.reshape(-1, len(until)).sum(axis=0)
    return together


def with_energy(steps: pd.DataFrame, results: Results) -> pd.DataFrame:
    """Return `steps` with a column `energy`: joules that the run had used by that time."""
    pieces = [
        run.assign(energy=energy_until(results, str(label), int(str(seed)), run["time"]))
        for (label, seed), run in steps.groupby(RUN, sort=False)
    ]
    return pd.concat(pieces, ignore_index=True) if pieces else steps.assign(energy=0.0)


def energy_frame(results: Results) -> pd.DataFrame:
    """Return what every host did and used in the whole of each finished run: algorithm, seed, and COLUMNS."""
    frames = []
    for label, seed in results.done[RUN].itertuples(index=False, name=None):
        end = results.ends.get((label, seed), results.specs[label, seed].horizon.time)
        frame = energy_by_host(results, label, seed, [end])
        frame.insert(0, "algorithm", label)
        frame.insert(1, "seed", seed)
        frames.append(frame)
    return pd.concat(frames, ignore_index=True) if frames else pd.DataFrame(columns=[*RUN, *COLUMNS])


def _death(run: RunSpec, host: str) -> float:
    """Return the second at which a host's processes die, if they do."""
    return min((failure.time for failure in run.failures if failure.host == host), default=math.inf)


def _covered(spans: pd.DataFrame, times: Numbers) -> Numbers:
    """Return how many seconds before each of `times` lie in at least one span. One without an end goes on."""
    end = float(times.max(initial=0.0))
    begun = spans[spans["start"] < end]
    return covered_until(union(begun["start"], begun["end"].fillna(end).clip(upper=end)), times)


def _bytes_until(moved: pd.DataFrame, times: Numbers) -> Numbers:
    """Return the sum of `bytes` that moved by each of `times`; the first column says when."""
    ordered = moved.dropna().sort_values(moved.columns[0], kind="stable")
    total = np.concatenate([[0.0], np.cumsum(ordered["bytes"].to_numpy(np.float64))])
    until: Numbers = total[np.searchsorted(ordered.iloc[:, 0].to_numpy(np.float64), times, "right")]
    return until
