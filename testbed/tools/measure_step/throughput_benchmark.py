"""Throughput benchmark for setting `compute.compression` and `compute.aggregation`."""

import statistics
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import asdict, dataclass
from multiprocessing import get_context

import numpy as np
lazy from scipy.fft import dctn, idctn

from testbed.api import Vector, dequantise, quantise, sparse_mean, sparse_vector, top_k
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

    def format_yaml(self) -> list[str]:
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
        times = []
        for _ in range(1 + REPEATS):
            start = time.thread_time()
            operation(vector)
            times.append(time.thread_time() - start)
        return 8 * vector.nbytes / max(statistics.median(times[1:]), 1e-6)

    operations = {"quantisation": _run_quantisation, "top_k": _run_top_k, "low_rank": _run_low_rank, "dct": _run_dct}
    compression = Compression(**{method: measure(operation) for method, operation in operations.items()})
    return Throughputs(compression, measure(lambda update: np.add(total, update, out=total)))


def _run_quantisation(vector: Vector) -> Vector:
    return dequantise(quantise(vector, bits=4), len(vector), bits=4)


def _run_top_k(vector: Vector) -> Vector:
    indices = top_k(vector, 32)
    return sparse_mean([sparse_vector(indices, vector[indices], bits=32)], len(vector))


def _run_low_rank(vector: Vector) -> object:
    matrix = vector.reshape(MATRIX_SIZE, MATRIX_SIZE)
    basis = np.linalg.qr(matrix @ matrix[:2].T)[0]
    return basis @ (matrix.T @ basis).T


def _run_dct(vector: Vector) -> object:
    coefficients = dctn(vector.reshape(-1, 64, 64), axes=(1, 2), norm="ortho")
    return idctn(_run_top_k(coefficients.ravel()).reshape(-1, 64, 64), axes=(1, 2), norm="ortho")
