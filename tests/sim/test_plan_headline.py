"""A plan's headline is never beaten by the estimate for DDP in its own table."""

from pathlib import Path

import pytest

from testbed.analysis.quantities import format_job_duration, format_time
from tests.sim.test_plan_inputs import LINK, run_plan

SITES = {name: {"hosts": [f"w{number}"]} for number, name in enumerate("abc", 1)}
TRIANGLE = {"sites": SITES, "links": [LINK | {"between": list(pair)} for pair in ("ab", "bc", "ca")]}
"""With an RTT of 100 ms, stock socket buffers limit each connection."""


def test_faster_ddp_leads_with_the_connections_of_both(tmp_path: Path) -> None:
    network = TRIANGLE | {"tcp": {"buffer": "default", "streams": 2}}
    results = run_plan(tmp_path, {"network": network})
    (row,) = results.cost.itertuples()
    assert row.ddp_step_time < 0.8 * row.step_time
    text = " ".join(str(results).split())
    stock = f"about {format_time(row.ddp_step_time)} with stock DDP (4 connections per peer)"
    built_in = f"{format_time(row.step_time)} with AllReduce (2 connections per peer)"
    assert f"A step takes {stock} and {built_in}." in text
    assert f"With stock DDP, 3,600 steps take about {format_job_duration(row.ddp_duration)}." in text
    assert "ideal" not in text


@pytest.mark.exhaustive
def test_sweep_leads_with_ddp_only_if_it_is_ever_faster(tmp_path: Path) -> None:
    network = TRIANGLE | {"tcp": {"buffer": "default"}}
    results = run_plan(tmp_path / "stock", {"network": network, "matrix": {"network.tcp.streams": [1, 2]}})
    table = results.cost
    text = " ".join(str(results).split())
    fastest = format_time(table["ddp_step_time"].min())
    assert f"A step takes about {fastest} to {format_time(table['ddp_step_time'].max())} with stock DDP," in text
    assert f"At best, 3,600 steps take about {format_job_duration(table['ddp_duration'].min())} (stock DDP" in text

    tuned = run_plan(tmp_path / "tuned", {"network": TRIANGLE, "matrix": {"compute.step": ["1 s", "2 s"]}})
    assert (tuned.cost["ddp_step_time"] > tuned.cost["step_time"]).all()
    assert "with stock DDP" not in str(tuned)
