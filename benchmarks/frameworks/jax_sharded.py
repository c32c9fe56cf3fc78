"""Data parallelism in JAX, with 1 MiB of replicated weights."""

import os
from typing import Any

import jax
import numpy as np
from jax.sharding import Mesh, NamedSharding, PartitionSpec
from meter import STEPS, Meter

jax.distributed.initialize("w1:29500", int(os.environ["WORLD_SIZE"]), int(os.environ["RANK"]))
mesh = Mesh(jax.devices(), ("data",))
sharded, replicated = NamedSharding(mesh, PartitionSpec("data")), NamedSharding(mesh, PartitionSpec())
batch = jax.make_array_from_process_local_data(sharded, np.ones((512, 512), np.float32))
weights = jax.make_array_from_process_local_data(replicated, np.zeros((512, 512), np.float32))


def compute_loss(weights: Any, batch: Any) -> Any:
    return ((batch @ weights - 1) ** 2).mean()


step = jax.jit(lambda weights, batch: weights - 0.01 * jax.grad(compute_loss)(weights, batch), out_shardings=replicated)
meter = Meter()
for _ in range(STEPS):
    weights = step(weights, batch).block_until_ready()
    meter.step()
