"""Tests for the accounting of inter-host traffic."""

from __future__ import annotations

from dataclasses import replace

from testbed.analysis.figures.comparison import plot_time_to_accuracy
from testbed.analysis.measures.network_bytes import get_network_messages
from testbed.analysis.measures.summary import summarise
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import make_run_spec


def test_ignores_local_messages_and_undoes_scaling() -> None:
    run = make_run_spec("halos", 1)
    messages = [("w0", "region@w0", "change", 1, 500, 1.0, 1.0), ("region@w0", "ps", "progress", 1, 70, 2.0, 3.0)]
    metrics = [(4.0, "ps", 1, 32, 1.0, 0.9)]
    assert get_network_messages(make_run_results(run, messages=messages))["bytes"].tolist() == [70]
    scaled = replace(run, workload=replace(run.workload, payload=1000, scale=0.01))
    (halos,) = summarise(make_run_results(scaled, messages=messages, metrics=metrics)).algorithms
    assert (halos.total_bytes, halos.bytes_to_target) == (7000, 7000)


def test_large_traffic_axis_uses_gigabytes() -> None:
    run = make_run_spec("ssgd", 1)
    messages = [("w0", "ps", "push", 1, 12 * 10**9, 1.0, 2.0)]
    right = plot_time_to_accuracy(
        make_run_results(run, messages=messages, metrics=[(4.0, "ps", 1, 32, 1.0, 0.9)])
    ).axes[1]
    assert right.get_xlabel() == "total data sent (GB)"
    assert max(max(line.get_xdata()) for line in right.lines) == 12
