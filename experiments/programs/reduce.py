"""Data-parallel softmax regression with an MPI all-reduce of the gradients at every step.

mpirun -n 4 --map-by node python reduce.py
"""

import json
import time

import digits
import numpy as np
from mpi4py import MPI

STEPS, BATCH_SIZE, LR = 200, 32, 0.5
STEP_TIME = 0.02
"""Seconds to sleep per step, because computation does not advance virtual time."""


def predict_proba(weights: np.ndarray, images: np.ndarray) -> np.ndarray:
    """Return the probability of each digit."""
    exp_logits = np.exp(images @ weights)
    return exp_logits / exp_logits.sum(axis=1, keepdims=True)


world = MPI.COMM_WORLD
images, labels = digits.load_shard(world.rank, world.size)
test_images, test_labels = digits.load_test_set()
weights = np.zeros((64, 10), np.float32)
rng = np.random.default_rng(world.rank)
for step in range(1, STEPS + 1):
    batch = rng.integers(len(images), size=BATCH_SIZE)
    time.sleep(STEP_TIME)
    error = predict_proba(weights, images[batch]) - np.eye(10, dtype=np.float32)[labels[batch]]
    gradient = (images[batch].T @ error / BATCH_SIZE).astype(np.float32)
    world.Allreduce(MPI.IN_PLACE, gradient)
    weights -= LR * gradient / world.size
    if world.rank == 0:
        accuracy = float((predict_proba(weights, test_images).argmax(axis=1) == test_labels).mean())
        print("metric:", json.dumps({"accuracy": accuracy, "round": step, "samples": step * BATCH_SIZE * world.size}))
