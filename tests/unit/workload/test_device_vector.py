"""Tests of `DeviceVector`. The reference is NumPy, which runs the same statements on ordinary arrays."""

import pickle
import random
from collections.abc import Iterator
from typing import Any

import numpy as np
import pytest

from testbed.workload.gpu.device_vector import copy_to_device, is_on_device
from tests.support.gpus import DEVICES, use_gpu
from tests.support.stand_in_gpu import use_stand_in_gpu

SIZE = 12
ON_DEVICE = [
    "c = a + b", "c = a - host", "c = host * a", "c = a / b", "c = a / 3", "c = 0.7 / a", "c = 1 - a", "c = -a",
    "c = np.float32(0.1) * a", "c = np.float64(0.1) * a", "c = a * np.int64(3)", "c = abs(a) ** 2", "c = a + host[:1]",
    "a += b", "a -= host", "a *= 0.3", "a /= np.float32(7)", "a[1:] += a[:-1]", "a[::2] -= b[1::2]",
    "np.subtract(a, b, out=b)", "np.add(a[:6], a[::2], out=a[3:9])", "a[:] = b", "a[2:8] = a[:6]", "a[3] = 0.1",
    "a[:5] = host[:5]", "a[:] = host[::-1]", "a[positions] = 0", "a[positions] = b[:3]", "a[positions] += 1",
    "c = a[positions]", "c = a[-1]", "c = a[2:7]", "c = a[1::3]", "c = a[:0]", "c = a[None]", "c = a.copy()",
    "c = a.astype(np.float64)", "c = a.astype(np.float32)", "c = a.reshape(3, -1)", "c = np.reshape(a, (2, 6))[1]",
    "c = a.reshape(3, 4)[:, 1]", "c = np.split(a, [5])[1]", "c = np.split(a, 3)[2]", "c = np.pad(a[:9], (1, 2))",
    "c = np.concatenate([a[:5], host[5:]])", "c = np.append(a[1:], np.float32(2))",
    "c = np.stack([a, b, host]).mean(axis=0, dtype=np.float64)", "c = np.zeros_like(a)", "c = np.ones_like(a)",
    "c = np.zeros((2, 6), a.dtype, like=a)", "c = np.isfinite(a / (b - b[0])).all()", "c = a.any()",
    "c = np.array_equal(a, b)", "c = np.array_equal(a, a.copy())", "c = (*np.shape(a), a.nbytes, len(a))",
    "c = np.square(a, dtype=np.float64)",
]  # fmt: skip
ON_HOST = [
    "c = a > b", "c = np.maximum(a, b)", "c = np.argsort(a, kind='stable')", "c = a.tobytes()", "c = np.array(a)",
    "c = a[a > 0]", "c = a[[-1, 2]]", "host += a", "host[:] = a", "a[a > 0] = 1", "a[2:] = [1] * 10", "a.sort()",
    "a[repeated] = b[:3]", "a[1::2].fill(2)", "np.copyto(a[1:], a[:-1])", "np.clip(a, -1, 1, out=a)",
    "np.add.at(a, repeated, 1)", "np.maximum(a, b, out=b)", "np.add(a, b, out=a, where=host > 0)",
    "np.put(a, positions, 5)", "a += b.astype(np.float64)", "np.cumsum(a, out=b)", "c = a.ravel()",
    "c = a[::2].ravel()", "c = a.reshape(3, 4).T", "c = a.reshape(3, 4).T.reshape(-1)", "c = a[::2].reshape(2, 3)",
    "c = np.array_split(a, 5)[3]", "c = a.astype(a.dtype, copy=False)", "c = a[..., 3:]",
    "c = a[1:].view(np.uint8)[8:]", "c = pickle.loads(pickle.dumps(a))",
]  # fmt: skip
WRITES_TO_RESULT = ["c[:1] = 3", "c *= 2", "c.fill(1)"]


@pytest.fixture(params=DEVICES)
def gpu(request: pytest.FixtureRequest) -> Iterator[None]:
    with use_gpu(request.param):
        yield


def make_variables(seed: int, *, on_device: bool) -> dict[str, Any]:
    a, b, host = np.random.default_rng(seed).standard_normal((3, SIZE), np.float32)
    if on_device:
        a, b = copy_to_device(a, "cuda"), copy_to_device(b, "cuda")
    indices = {"positions": np.array([7, 0, 4]), "repeated": np.array([1, 5, 1])}
    return {"np": np, "pickle": pickle, "a": a, "b": b, "c": None, "host": host, **indices}


def draw_program(seed: int) -> list[str]:
    """Return statements whose results are then written to, or become the operands of later statements."""
    rng = random.Random(seed)
    program = []
    for statement in rng.sample(ON_DEVICE + ON_HOST, 8):
        program.append(statement)
        if statement.startswith("c = "):
            program.append(f"if getattr(c, 'ndim', 0) and c.dtype != bool: {rng.choice(WRITES_TO_RESULT)}")
            program.append(f"if getattr(c, 'shape', ()) == ({SIZE},) and c.dtype.kind == 'f': b = c")
        if rng.random() < 0.3:
            program.append("a, b = b, a")
    return program


@pytest.mark.usefixtures("gpu")
def test_random_programs_give_the_bits_that_numpy_gives() -> None:
    for seed in range(150):
        expected, actual = make_variables(seed, on_device=False), make_variables(seed, on_device=True)
        program = draw_program(seed)
        for count, statement in enumerate(program, 1):
            with np.errstate(all="ignore"):
                exec(statement, expected)
                exec(statement, actual)
            for name in ("a", "b", "c", "host"):
                message = f"{name} after {program[:count]}"
                np.testing.assert_array_equal(np.array(actual[name]), np.array(expected[name]), message, strict=True)


def test_programs_cover_every_statement() -> None:
    assert {line for seed in range(150) for line in draw_program(seed)} >= {*ON_DEVICE, *ON_HOST}


def test_common_operations_do_not_fetch_the_vector(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("testbed.workload.gpu.device_vector._call_on_host")
    with use_stand_in_gpu(), np.errstate(all="ignore"):
        for statement in ON_DEVICE:
            exec(statement, variables := make_variables(0, on_device=True))
            assert is_on_device(variables["c"]) or not isinstance(variables["c"], np.ndarray), statement


@pytest.mark.usefixtures("gpu")
def test_reductions_and_roots_differ_from_numpy_only_in_rounding() -> None:
    array = np.random.default_rng(0).random(1000, np.float32)
    vector = copy_to_device(array, "cuda")
    for function in (np.linalg.norm, np.sqrt, lambda values: values.sum()):
        np.testing.assert_allclose(np.array(function(vector)), function(array), rtol=1e-6, strict=True)


@pytest.mark.usefixtures("gpu")
@pytest.mark.parametrize(
    ("statement", "error"),
    [
        ("np.asarray(a)[0] = 1", ValueError), ("a[::-1][0] = 1", ValueError), ("np.flip(a)[0] = 1", ValueError),
        ("a.flat[0] = 1", AttributeError), ("np.asarray(a, copy=False)", ValueError),
        ("a[np.array([12])]", IndexError), ("a[np.array([12])] = 1", IndexError), ("a[12]", IndexError),
        ("a + b[1:]", ValueError), ("a[:1] += b", ValueError), ("a[:] = b[1:]", ValueError), ("bool(a)", ValueError),
    ],
)  # fmt: skip
def test_lost_writes_and_invalid_operations_raise(statement: str, error: type[Exception]) -> None:
    variables = make_variables(0, on_device=True)
    with pytest.raises(error):
        exec(statement, variables)
    assert np.array_equal(variables["a"], make_variables(0, on_device=False)["a"])
