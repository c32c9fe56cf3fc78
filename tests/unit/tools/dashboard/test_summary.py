"""Tests that a page computes only what it shows, and nothing twice."""

import pytest

from testbed.tools.dashboard.summary import Detail, SummaryLoader, load_summary
from tests.support.result_factory import FakeRun


@pytest.fixture
def directory(tmp_path):
    FakeRun("fedavg", 1, [(10.0, 0.9)], experiment="x").write(tmp_path)
    FakeRun("ssgd", 1, [(10.0, 0.5), (30.0, 0.9)], experiment="x").write(tmp_path)
    return tmp_path / "x"


def test_other_axes_need_no_bottlenecks(directory, monkeypatch):
    full = load_summary(directory, (), "", Detail.FULL)
    monkeypatch.setattr("testbed.analysis.comparison.find_target_bottleneck", None)
    axes = load_summary(directory, (), "", Detail.AXES)
    assert axes.plots["samples"] == full.plots["samples"]
    assert not axes.bottlenecks


def test_details_reuse_the_summary(directory, monkeypatch):
    expected = load_summary(directory, (), "", Detail.FULL)
    loader = SummaryLoader()
    loader.load_now(directory, [])
    monkeypatch.setattr("testbed.analysis.comparison.summarise", None)
    data = loader.load_now(directory, [], Detail.FULL)
    loader.close()
    assert data.headline.startswith("FedAvg reaches 80% first")
    assert (data.plots, data.bottlenecks, data.settings) == (expected.plots, expected.bottlenecks, expected.settings)
