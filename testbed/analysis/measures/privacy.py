"""Cumulative privacy loss of runs with differential privacy, from the Renyi accountant of Opacus.

The unit of privacy is a worker's whole dataset. Replacing it moves a clipped update by at most twice the clipping
threshold, so each use of an update is a Gaussian mechanism with half the noise multiplier. Only the updates that a run
recorded are composed. Who takes part in a round is treated as public, so sampling gives no further amplification.
"""

import math
import warnings
from functools import cache
from importlib.util import find_spec

import numpy as np
import pandas as pd

from testbed.analysis.measures.curves import RUN_KEY
from testbed.analysis.measures.milestones import milestones
from testbed.api.client_updates import LOCAL_NOISE, SERVER_NOISE, PrivacyOptions
from testbed.record.results import Results

COLUMNS = (*RUN_KEY, "noise", "updates", "delta", "epsilon", "epsilon_to_target")
NOISE_KINDS = {LOCAL_NOISE: "local", SERVER_NOISE: "server"}
ORDERS = (1 + np.geomspace(1e-4, 1e4, 400)).tolist()
"""Renyi orders. The accountant's default range is too narrow for very small and very large budgets."""


@cache
def compute_epsilon(noise_multiplier: float, num_updates: int, delta: float) -> float:
    """Return the epsilon of a worker that has sent `num_updates` updates, or NaN if Opacus is not installed."""
    if not num_updates:
        return 0.0
    if find_spec("opacus") is None:
        return math.nan
    with warnings.catch_warnings(action="ignore"):  # about the ends of the range of orders, where the bound still holds
        from opacus.accountants import RDPAccountant  # slow import

        accountant = RDPAccountant()
        accountant.history = [(noise_multiplier / 2, 1.0, num_updates)]
        return max(float(accountant.get_epsilon(delta, ORDERS)), 0.0)


def build_privacy_frame(results: Results) -> pd.DataFrame:
    """Return one row per finished run and kind of noise, for the worker with the most updates."""
    notes, rows = results.read_notes(*NOISE_KINDS), []
    times = {} if notes.empty else milestones(results).set_index(RUN_KEY)["time"].to_dict()
    for _, uses in notes.groupby([*RUN_KEY, "name"], sort=False, observed=True):
        label, seed, name = uses[[*RUN_KEY, "name"]].iloc[0]
        delta = results.specs[label, seed].algorithm.hyper.get("dp_delta", PrivacyOptions.dp_delta)
        time, multiplier = times.get((label, seed), math.inf), float(uses["value"].min())
        total, early = (max(used["peer"].value_counts(), default=0) for used in (uses, uses[uses["time"] <= time]))
        to_target = compute_epsilon(multiplier, early, delta) if math.isfinite(time) else math.nan
        epsilon = compute_epsilon(multiplier, total, delta)
        rows.append((label, seed, NOISE_KINDS[name], total, delta, epsilon, to_target))
    return pd.DataFrame(rows, columns=COLUMNS)
