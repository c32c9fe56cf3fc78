"""Samples that a trial holds out: nobody learns from them, and all that share a seed are judged by the same."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest
import torch

from testbed.spec.run import Partition, Workload
from testbed.workload.datasets.base import Data, Kind, Source
from testbed.workload.datasets.registry import load
from testbed.workload.objective import Objective
from testbed.workload.partition.class_counts import partition_fault
from testbed.workload.partition.shards import worker_parts
from testbed.workload.validation import after_holding_out, held_out

TRIAL = Workload("digits", "softmax", 16, 0.1, validation=0.1)
DIGITS = load("digits")
EVERY: list[Partition] = ["iid", {"dirichlet": 0.1}, {"shards": 2}, {"classes": 3}, {"quantity": 1.5}]


@pytest.mark.parametrize("by", ["worker", "site"])
@pytest.mark.parametrize("partition", EVERY)
def test_workers_and_those_held_out_share_all_training_samples(partition: Partition, by: str) -> None:
    trial = replace(TRIAL, partition=partition, partition_by=by)
    held = held_out(trial, DIGITS, 1001)
    assert len(held) == 144  # a tenth of 1,438
    parts = worker_parts(trial, DIGITS, [0, 0, 1, 1, 2, 2, 3, 3], 1001)
    assert np.array_equal(np.sort(np.concatenate([held, *parts])), np.arange(1438))


def test_each_class_gives_its_share() -> None:
    held = np.bincount(DIGITS.train_labels[held_out(TRIAL, DIGITS, 1001)])
    assert (abs(held - np.bincount(DIGITS.train_labels) / 10) <= 1).all()


def test_only_the_seed_changes_who_is_held_out() -> None:
    held = held_out(TRIAL, DIGITS, 1001)
    other = replace(TRIAL, lr=0.5, batch=8, momentum=0.9, model="mlp", partition={"shards": 2})
    assert np.array_equal(held, held_out(other, DIGITS, 1001))
    assert len(np.intersect1d(held, held_out(TRIAL, DIGITS, 1002))) < 50  # of 144, by chance 14


def test_no_mini_batch_of_a_trial_holds_what_it_is_judged_by() -> None:
    trial = Objective(TRIAL, 4, 1001)
    held = held_out(TRIAL, DIGITS, 1001)
    assert np.array_equal(trial.data.test_inputs, DIGITS.train_inputs[held])
    assert np.array_equal(trial.data.test_labels, DIGITS.train_labels[held])
    seen = {int(one) for batches in trial._batches for number in range(100) for one in batches[number]}
    assert len(seen) == 1438 - 144 and seen.isdisjoint(held.tolist())


def test_statistics_of_batch_norm_do_not_come_from_them_either() -> None:
    trial = Objective(replace(TRIAL, model="resnet20-bn"), 4, 1001)
    before = trial.recalibrate(trial.initial)
    inputs = trial.data.train_inputs.copy()
    inputs[held_out(TRIAL, DIGITS, 1001)] = 16 - inputs[held_out(TRIAL, DIGITS, 1001)]  # a negative of each
    trial.data = replace(trial.data, train_inputs=inputs)
    assert before and all(map(torch.equal, before, trial.recalibrate(trial.initial)))


def test_a_run_that_is_reported_learns_from_all_and_is_judged_by_the_test_set() -> None:
    run = Objective(replace(TRIAL, validation=0.0), 4, 1)
    assert sum(map(len, run.parts)) == 1438
    assert np.array_equal(run.data.test_inputs, DIGITS.test_inputs)


def of_people(amounts: list[int]) -> Data:
    """So many samples of each person, mixed; a sample's only feature is its number."""
    people = np.random.default_rng(0).permutation(np.repeat(np.arange(len(amounts), dtype=np.int32), amounts))
    inputs = np.arange(len(people), dtype=np.float32)[:, None]
    return Data(inputs, np.zeros(len(people), np.uint8), inputs[:3], np.zeros(3, np.uint8), people, people[:3])


def test_every_person_keeps_samples_and_gives_a_share() -> None:
    data = of_people([1, 2, 31, 66])
    trial = replace(TRIAL, partition="natural")
    for seed in range(20):
        held = held_out(trial, data, seed)
        assert data.train_groups is not None
        amounts = np.bincount(data.train_groups[held], minlength=4)
        assert amounts.sum() == 10 and amounts[0] == 0 and amounts[1] <= 1
        assert abs(amounts[2] - 3.1) <= 1 and abs(amounts[3] - 6.6) <= 1
        parts = worker_parts(trial, data, range(4), seed)
        assert min(map(len, parts)) > 0 and not np.isin(np.concatenate(parts), held).any()


def test_labels_without_noise_judge_where_the_test_set_has_none() -> None:
    """The optimum of this problem is known; its test loss there is 0, and that of noisy samples 0.125 or more."""
    trial = Objective(Workload("linear", "softmax", 16, 0.1, validation=0.1), 4, 1001)
    best = np.append(np.ones(20), 0).astype(np.float32)
    assert trial.strata.scores(trial.evaluate(best, 0, 1000)).loss == pytest.approx(0, abs=1e-10)


def test_what_is_left_may_be_too_little_to_split() -> None:
    assert partition_fault("digits", "iid", 1438) == ""
    assert partition_fault("digits", "iid", 1438, validation=0.1).startswith("digits has 1294 samples for 1438 workers")
    lonely = Source(Kind.TABLE, (4,), 50, 52, lambda: DIGITS, rarest=1)  # two samples more than classes
    assert after_holding_out(lonely, "iid", 0.1).samples == 0
