"""Tests of the heatmap of link utilisation."""

import numpy as np
import pandas as pd
import pytest

from testbed.analysis.report.heatmaps import plot_link_utilisation
from tests.support.result_factory import build_star


def test_idle_link_looks_idle_at_the_times_of_its_samples():
    usage = pd.DataFrame({1.0: [0.0004], 1.85: [0.0002]}, index=["s0>centre"])
    (trace,) = plot_link_utilisation(usage, build_star()).data
    assert (trace.zmin, trace.zmax, list(trace.x)) == (0, 1, [0, 1, 1.85])
    assert trace.z[0] == pytest.approx([0.0004, 0.0002])


def test_merged_intervals_are_weighted_by_their_length():
    ends = np.cumsum([1.0, 3.0] * 150)
    usage = pd.DataFrame([[1.0, 0.0] * 150], index=["s0>centre"], columns=ends)
    (trace,) = plot_link_utilisation(usage, build_star()).data
    assert list(trace.x) == list(range(0, 601, 4))
    assert trace.z[0] == pytest.approx([0.25] * 150)
