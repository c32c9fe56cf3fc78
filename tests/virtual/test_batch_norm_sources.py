"""BatchNorm statistics come only from data that a node could have had."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
import torch

from testbed.engines.sim.engine import SimEngine
from testbed.network.model import Channel
from testbed.record.run_dir import RunDir
from testbed.record.saved_model import MODEL_FILE
from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute, Failure, Workload
from tests.support.small_runs import make_small_run, run_virtual, star

pytestmark = pytest.mark.exhaustive

SOURCE = """
import numpy as np
from torch import nn

def make(shift):
    x = np.random.default_rng(0).normal(size=(600, 2)).astype(np.float32)
    y = (x[:, 0] > 0).astype(int)
    x[200:400] += shift
    return dict(train_inputs=x[:400], train_labels=y[:400], test_inputs=x[400:], test_labels=y[400:])

def alike():
    return make(0)

def shifted():
    return make(50)

def net():
    return nn.Sequential(nn.BatchNorm1d(2), nn.Linear(2, 2))
"""


@pytest.mark.parametrize("engine", ["sim", "virtual"])
def test_scores_do_not_depend_on_unavailable_data(request, tmp_path, engine):
    (path := tmp_path / "user.py").write_text(SOURCE)
    settings = {"network": star(*[Channel(1e8, 0.005)] * 2), "compute": Compute(0.01), "engine": engine}
    absent = make_small_run("fedavg", hyper={"quorum": 1}, failures=(Failure("w2", 0.001),), **settings)
    runs = [
        replace(
            run, experiment=f"sites/{data}", horizon=Horizon(0.6, 0.2, 0.8, score="workers"),
            workload=Workload(f"{path}:{data}", f"{path}:net", 16, 0.1, partition="contiguous", save_model="all"),
        )
        for run in (absent, make_small_run("local", **settings))
        for data in ("alike", "shifted")
    ]  # fmt: skip
    run_dirs = [RunDir.for_run(tmp_path, run) for run in runs]
    if engine == "sim":
        SimEngine(lambda progress: None, jobs=1).run(list(zip(runs, run_dirs, strict=True)))
    else:
        run_virtual(request.getfixturevalue("kernel"), tmp_path, runs)
    tables = [pd.read_parquet(run_dir.table_path("metrics")).drop(columns="distance") for run_dir in run_dirs]
    local = [table[table["node"] == "w1"].reset_index(drop=True) for table in tables[2:]]
    for alike, shifted in (tables[:2], local):
        pd.testing.assert_series_equal(alike["loss"], shifted["loss"])
        assert shifted["accuracy"].iloc[-1] > 0.9
    own_data = np.random.default_rng(0).normal(size=(200, 2))
    alike, shifted = (torch.load(run_dir.path / MODEL_FILE)["0.running_mean"] for run_dir in run_dirs[:2])
    assert torch.equal(alike, shifted)
    # The statistics come from training batches, which do not add up to whole epochs.
    np.testing.assert_allclose(shifted, own_data.mean(axis=0), atol=0.02)
