"""Tests for the tuned settings and the container warnings of the default experiment."""

import json

import pandas as pd
import pytest

from testbed.paths import EXPERIMENTS
from testbed.runner.loading import read_single
from testbed.spec.expand import list_container_warnings


def test_uses_best_trial_with_equal_tuning_budget():
    experiment, _ = read_single(EXPERIMENTS / "default.yaml")
    trials = pd.read_csv(EXPERIMENTS / "default-tuning.csv")
    names = ["nbsync", "netmax", "fedavg", "adpsgd", "ssgd", "local"]
    assert trials["algorithm"].value_counts().to_dict() == dict.fromkeys(names, 12)
    best = trials.sort_values(["time", "final"], ascending=[True, False]).drop_duplicates("algorithm")
    expected = {row.algorithm: (row.lr, json.loads(row.hyperparameters)) for row in best.itertuples()}
    assert {choice.name: (choice.lr, choice.hyper) for choice in experiment.algorithms} == expected


@pytest.mark.parametrize(
    ("file", "engine", "has_container"),
    [
        ("default.yaml", "virtual", True),
        ("default.yaml", "sim", False),
        ("default.yaml", "live", False),
        ("docker.yaml", "live", True),
        ("docker.yaml", "virtual", False),
    ],
)
def test_warns_if_containers_are_ignored(file, engine, has_container):
    experiment, runs = read_single(EXPERIMENTS / file, engine)
    assert {run.container is not None for run in runs} == {has_container}
    assert len(list_container_warnings(experiment)) == (0 if has_container else 1)
