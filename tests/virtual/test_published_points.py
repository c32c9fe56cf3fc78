"""Reruns of a few cheap and sensitive points of `benchmarks/real_networks.py`.

The reference runs allow 2% and are too short to amplify a shift of microseconds, which can move these points by more.
"""

import importlib
import shutil
from types import ModuleType

import pytest

from docs.generators.real_networks import Predictions
from tests.support.orphans import ROOT

pytestmark = [
    pytest.mark.exhaustive,
    pytest.mark.usefixtures("kernel"),
    pytest.mark.skipif(not shutil.which("iperf3"), reason="needs iperf3: testbed/setup/packages.sh measure"),
]
SUMMARY = ROOT / "results" / "published" / "real-networks.json"
LOSSY_TOLERANCE = 0.2
"""Netem shares its random stream with the programs, so even the shell's variables select another sample of losses."""


@pytest.fixture
def benchmark_module(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    monkeypatch.delenv("LD_LIBRARY_PATH", raising=False)  # searching it would delay the programs
    monkeypatch.syspath_prepend(ROOT / "benchmarks")
    return importlib.import_module("real_networks")


@pytest.mark.parametrize(
    ("name", "label", "seed"),
    [
        ("shallow-queue", "cubic, 100 KiB, 1000 Mbit/s, 150 ms", 2),
        ("loss", "cubic, 3% loss", 3),
        ("diloco", "4 x 200 Mbit/s", 1),
    ],
)
def test_point_has_its_published_value(benchmark_module: ModuleType, name: str, label: str, seed: int) -> None:
    predictions = Predictions.read(SUMMARY)
    stored = dict(zip(benchmark_module.SETS, predictions.sets, strict=True))[name]
    _, median, _ = stored.points[label]
    published = stored.samples.get(label, [median])[seed - 1]

    _, list_points, _, _ = benchmark_module.SETS[name]
    (point,) = [point for point in list_points() if point.label == label]
    value = benchmark_module.predict(point, seed)

    expected = pytest.approx(published, rel=1e-3)
    if name == "loss":
        expected = pytest.approx(median, rel=LOSSY_TOLERANCE)
    if value != expected and stored.software != benchmark_module.describe_software():
        pytest.skip(f"{value:.5g} differs from {expected}, but that was computed with {stored.software}")
    command = f"python benchmarks/real_networks.py {name} --save {SUMMARY.relative_to(ROOT)}"
    assert value == expected, f"results changed; if that is intended, add a revision and run: {command}"
