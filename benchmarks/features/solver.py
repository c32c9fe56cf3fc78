"""Find one policy for the workers of netmax.yaml, in eight groups with random delays: solver.py auto|grid."""

import json
import sys
from pathlib import Path

import numpy as np

from algorithms._netmax_grid import find_best_policy
from algorithms.netmax import Hyper

size = json.loads(Path("netmax.yaml").read_text())["network"]["workers"]
rng = np.random.default_rng(0)
groups = rng.integers(8, size=size)
factors = np.exp(rng.uniform(0, 3.5, (8, 8)))
factors = (factors + factors.T) / 2
np.fill_diagonal(factors, 1)
times = 0.06 * factors[groups][:, groups] * rng.uniform(1, 1.05, (size, size))
np.fill_diagonal(times, 0.05)
assert find_best_policy(times, Hyper(solver=sys.argv[1])) is not None
