"""Throughput benchmark for setting `compute.compression` and `compute.aggregation`."""

from __future__ import annotations

import statistics
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict, dataclass
from multiprocessing import get_context

import numpy as np

from testbed.api import Vector, largest, packed, sparse_mean, sparse_vector, unpacked
from testbed.compute.determinism import enable_determinism
from testbed.spec.throughput import Compression, format_throughput

MATRIX_SIZE = 2048
"""Rows and columns of the float32 test matrix (16.8 MB)."""
REPEATS = 5
TIMEOUT = 300.0


@dataclass(frozen=True)
class Throughputs:
    """Measured throughputs in bit/s."""

    compression: Compression
    aggregation: float

    def format_keys(self) -> list[str]:
        """Return YAML lines for a `compute` section or a device profile."""
        rates = ", ".join(f"{method}: {format_throughput(rate)}" for method, rate in asdict(self.compression).items())
        return [f"compression: {{{rates}}}", f"aggregation: {format_throughput(self.aggregation)}"]


def measure_throughputs() -> Throughputs:
    """Measure all throughputs on one thread of a new process, from the median CPU time after a warm-up."""
    enable_determinism()
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        return pool.submit(_measure_all).result(TIMEOUT)


def _measure_all() -> Throughputs:
    vector = np.random.default_rng(0).standard_normal(MATRIX_SIZE * MATRIX_SIZE, np.float32)
    total = np.zeros_like(vector)

    def measure(operation: Callable[[Vector], object]) -> float:
        seconds = []
        for _ in range(1 + REPEATS):
            start = time.thread_time()
            operation(vector)
            seconds.append(time.thread_time() - start)
        return 8 * vector.nbytes / max(statistics.median(seconds[1:]), 1e-6)

    compression = Compression(
        quantisation=measure(_quantise), top_k=measure(_sparsify), low_rank=measure(_factorise), dct=measure(_transform)
    )
    return Throughputs(compression, measure(lambda update: np.add(total, update, out=total)))


def _quantise(vector: Vector) -> Vector:
    return unpacked(packed(vector, bits=4), len(vector), bits=4)


def _sparsify(vector: Vector) -> Vector:
    indices = largest(vector, 32)
    return sparse_mean([sparse_vector(indices, vector[indices], bits=32)], len(vector))


def _factorise(vector: Vector) -> object:
    matrix = vector.reshape(MATRIX_SIZE, MATRIX_SIZE)
    basis = np.linalg.qr(matrix @ matrix[:2].T)[0]
    return basis @ (matrix.T @ basis).T


def _transform(vector: Vector) -> object:
    from scipy.fft import dctn, idctn

    coefficients = dctn(vector.reshape(-1, 64, 64), axes=(1, 2), norm="ortho")
    return idctn(_sparsify(coefficients.ravel()).reshape(-1, 64, 64), axes=(1, 2), norm="ortho")
