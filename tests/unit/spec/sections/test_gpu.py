"""Tests of `compute.device`."""

from pathlib import Path

import pytest

from testbed.errors import UserError
from testbed.runner.programs import read_programs
from testbed.spec.run import Compute
from testbed.spec.serialisation import deserialise, serialise


def read_compute(folder: Path, keys: str) -> Compute:
    network = "network: {preset: star, workers: 2, links: {bandwidth: 8 Mbit/s, rtt: 10 ms}}"
    (folder / "a.yaml").write_text(f"{network}\ncompute: {{{keys}}}\n")
    return read_programs(folder / "a.yaml")[0].compute


def test_utilisation_replaces_the_profiles(tmp_path: Path) -> None:
    compute = read_compute(tmp_path, "device: A100, utilisation: 25%")
    assert (compute.step, compute.flops) == (0, 312e12 / 4)
    assert deserialise(Compute, serialise(compute)) == compute
    assert "device" not in serialise(Compute(1.0))  # stored runs keep their hash


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("device: h10", "h100"),
        ("device: 8", 'use "devices: 8"'),
        ("device: h100, flops: 1 TFLOP/s", '"flops" and "device" are alternatives'),
        ("device: h100, utilisation: 0%", "from 1% to 100%"),
        ("step: 1 s, utilisation: 40%", "applies only to a GPU profile"),
    ],
)
def test_rejects_invalid_settings(tmp_path: Path, keys: str, message: str) -> None:
    with pytest.raises(UserError, match=message):
        read_compute(tmp_path, keys)
