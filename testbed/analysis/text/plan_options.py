"""The options that a plan's headline compares: its algorithms, and stock DDP where that beats the built-in ring."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.measures.cost.job_cost import JobCost
from testbed.analysis.quantities import format_time
from testbed.listing import format_count, join_names
from testbed.network.nccl import CHANNELS
from testbed.record.host_usage import DdpEstimate

STOCK_DDP = "stock DDP"


class PlanOption(NamedTuple):
    """A way to run the job."""

    name: str
    seconds: float
    """The step time, or the time to the target if the experiment has one."""
    cost: JobCost | None
    qualifier: str = ""
    """The words before an amount that is only estimated, with a trailing space."""
    connections: int = 0
    """Connections to a peer, if they differ from those of another option."""


def get_faster_ddp(row: AlgorithmSummary) -> DdpEstimate | None:
    """Return a row's estimate for DDP, if it is shorter than the row's own step."""
    if row.timing and row.timing.ddp and row.timing.ddp.seconds < row.time.value:
        return row.timing.ddp
    return None


def qualify_estimate(ddp: DdpEstimate) -> str:
    """Return the words before an amount for DDP, with a trailing space."""
    return "at least " if ddp.may_overflow else "about "


def list_row_options(row: AlgorithmSummary, name: str) -> list[PlanOption]:
    """Return a row's algorithm under a name, after stock DDP if that is faster."""
    own = PlanOption(name, row.time.value, row.cost)
    ddp = get_faster_ddp(row)
    if ddp is None:
        return [own]
    cost = None
    if row.cost and row.cost.ddp_seconds:
        cost = replace(row.cost, seconds=row.cost.ddp_seconds, total=row.cost.ddp_total or 0.0)
    stock = PlanOption(STOCK_DDP, ddp.seconds, cost, qualify_estimate(ddp), CHANNELS * ddp.streams)
    return [stock, own._replace(connections=ddp.streams)]


def list_options(rows: Iterable[AlgorithmSummary]) -> list[PlanOption]:
    """Return the options of one configuration, fastest first."""
    options = {}
    for row in rows:
        for option in list_row_options(row, row.algorithm):
            options[option.name, option.seconds] = option  # several rings can have the same estimate
    return sorted(options.values(), key=lambda option: option.seconds)


def describe_steps(rows: Sequence[AlgorithmSummary], limit: int) -> str:
    """State the step times of a configuration's `limit` fastest options."""
    options = [option for option in list_options(rows) if math.isfinite(option.seconds)]
    if not options:
        return "No step was timed"
    if limit == 1 and len(options) > 1:
        return f"The shortest step takes {_describe_step(options[0])}"
    return f"A step takes {join_names([_describe_step(option) for option in options[:limit]])}"


def _describe_step(option: PlanOption) -> str:
    text = f"{option.qualifier}{format_time(option.seconds)} with {option.name}"
    if option.connections:
        text += f" ({format_count(option.connections, 'connection')} per peer)"
    return text


def describe_step_ranges(rows: Sequence[AlgorithmSummary], labels: Sequence[str]) -> list[str]:
    """State the range of each algorithm's step times in a sweep, after that of stock DDP if it is ever faster."""
    ranges = []
    for label in labels:
        timed = [row for row in rows if row.algorithm == label and math.isfinite(row.time.value)]
        if any(map(get_faster_ddp, timed)):
            estimates = [row.timing.ddp for row in timed if row.timing and row.timing.ddp]
            qualifier = qualify_estimate(max(estimates, key=lambda ddp: ddp.may_overflow))
            ranges.append(f"{qualifier}{_format_range([ddp.seconds for ddp in estimates])} with {STOCK_DDP}")
        if timed:
            ranges.append(f"{_format_range([row.time.value for row in timed])} with {label}")
    return list(dict.fromkeys(ranges))


def _format_range(times: Sequence[float]) -> str:
    return " to ".join(dict.fromkeys([format_time(min(times)), format_time(max(times))]))
