"""Tests of the totals and warnings of programs."""

from dataclasses import replace

import pytest

from testbed.analysis.checks.programs import find_usage_caveats
from testbed.analysis.measures.program_usage import format_usage
from testbed.record.host_usage import HostUsage
from testbed.spec.run import Compute
from tests.support.result_factory import make_run_spec

RUN = replace(make_run_spec("ddp", 1), compute=Compute(0.1))


@pytest.mark.parametrize(
    ("sent_bytes", "model_bytes", "warns"),
    [
        (20_000, 1_000_000, True),  # only a rendezvous
        (20_000, 160, False),  # a toy model
        (300_000, 1_000_000, False),  # compressed updates
        (0, 0, True),
        (None, 1_000_000, False),
    ],
)
def test_warns_if_hosts_train_alone(sent_bytes, model_bytes, warns):
    usage = HostUsage(10, 1.0, sent_bytes, model_bytes)
    assert any("almost nothing" in line.text for line in find_usage_caveats(RUN, {"w1": usage, "w2": usage})) == warns
    assert list(find_usage_caveats(RUN, {"w1": usage, "w2": HostUsage(sent_bytes=0)})) == []


@pytest.mark.parametrize(
    ("compute", "count"),
    [(Compute(0.1), 1), (Compute(0, flops=1e9), 1), (Compute(0, measured=True), 1), (Compute(0), 0)],
)
def test_warns_if_compute_section_has_no_effect(compute, count):
    lines = find_usage_caveats(replace(RUN, compute=compute), {"w1": HostUsage()})
    assert ["no compute time was charged" in line.text for line in lines] == [True] * count


def test_groups_hosts_with_equal_totals():
    usage = {"w1": HostUsage(2, 0.5, 1500_000), "w2": HostUsage(2, 0.5, 1500_000), "w3": HostUsage(1, 2)}
    assert format_usage(usage) == ["w1, w2: 2 steps, 0.500 s charged, 1.500 MB sent", "w3: 1 step, 2.000 s charged"]
