"""Tests for label flipping."""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from testbed.spec.run import Workload
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.label_flip import flip_labels
from testbed.workload.objective import Objective

TEN_CLASSES = get_dataset_info("digits")


@pytest.mark.parametrize(
    ("fields", "labels", "expected"),
    [
        ({}, np.array([0, 3, 9], np.uint8), [9, 6, 0]),
        ({}, np.array([[2, -100]]), [[7, -100]]),
        ({"num_classes": 2}, np.array([0.0, 1.0], np.float32), [1, 0]),
        ({"num_classes": 3, "multi_label": True}, np.array([[1, 0, 0]], np.uint8), [[0, 1, 1]]),
        ({"num_classes": 0}, np.array([1.5, -2], np.float32), [-1.5, 2]),
    ],
)
def test_flips_each_kind_of_label(fields, labels, expected):
    original = labels.copy()
    assert flip_labels(None, labels, replace(TEN_CLASSES, **fields), -100)[1].tolist() == expected
    np.testing.assert_array_equal(labels, original)


def test_flips_labels_inside_the_inputs():
    labels = torch.tensor([1, 8])
    inputs, target = flip_labels({"x": 0, "labels": labels}, labels, TEN_CLASSES, -100)
    assert inputs["labels"] is target and target.tolist() == [8, 1] and target.dtype == torch.int64
    batch = SimpleNamespace(y=labels)
    assert flip_labels(batch, labels, TEN_CLASSES, -100)[0].y.tolist() == [8, 1] and batch.y is labels


def test_only_the_last_workers_learn_the_wrong_labels():
    workload = Workload("digits", "softmax", batch_size=16, lr=0.1)
    clean, poisoned = Objective(workload, 3, seed=1), Objective(replace(workload, flip_labels=1), 3, seed=1)
    inputs, labels = clean.reader.read_test(0, 300)
    models = [poisoned.train(poisoned.initial, rank, 0, 100)[0] for rank in range(3)]
    for rank in (0, 1):
        np.testing.assert_array_equal(models[rank], clean.train(clean.initial, rank, 0, 100)[0])
    assert clean._net.evaluate(models[2], inputs, labels)[1].mean() < 0.1
    assert clean._net.evaluate(models[2], inputs, 9 - labels)[1].mean() > 0.8
    np.testing.assert_array_equal(
        poisoned.raw_gradient(models[0], 2, 0, 16)[0].copy(), poisoned.gradient(models[0], 2, 0)[0]
    )
