"""The default experiment uses the results of its tuning, and says when its containers are ignored."""

import json

import pandas as pd
import pytest

from testbed.paths import EXPERIMENTS
from testbed.runner.loading import read_single
from testbed.spec.expand import container_warnings


def test_every_algorithm_uses_the_best_of_equally_many_trials():
    experiment, _ = read_single(EXPERIMENTS / "default.yaml")
    trials = pd.read_csv(EXPERIMENTS / "default-tuning.csv")
    names = ["nbsync", "netmax", "fedavg", "adpsgd", "ssgd", "local"]
    assert trials["algorithm"].value_counts().to_dict() == dict.fromkeys(names, 12)
    best = trials.sort_values(["time", "final"], ascending=[True, False]).drop_duplicates("algorithm")
    expected = {row.algorithm: (row.lr, json.loads(row.hyperparameters)) for row in best.itertuples()}
    assert {choice.name: (choice.lr, choice.hyper) for choice in experiment.algorithms} == expected


@pytest.mark.parametrize(
    ("file", "engine", "contained"),
    [
        ("default.yaml", "virtual", True),
        ("default.yaml", "sim", False),
        ("default.yaml", "live", False),
        ("docker.yaml", "live", True),
        ("docker.yaml", "virtual", False),
    ],
)
def test_workers_have_containers_or_there_is_a_warning(file, engine, contained):
    experiment, runs = read_single(EXPERIMENTS / file, engine)
    assert {run.container is not None for run in runs} == {contained}
    assert len(container_warnings(experiment)) == (0 if contained else 1)
