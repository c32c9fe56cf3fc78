"""Formatting of the duration, traffic and price of a whole job."""

from __future__ import annotations

import math

from testbed.analysis.measures.cost.job_cost import JobCost
from testbed.analysis.measures.summary import Summary
from testbed.analysis.quantities import format_amount, format_job_duration

ACCURACY_NOTE = "Equal steps do not mean equal accuracy"
RING_NOTE = "Traffic assumes a ring for all-reduce, and excludes packet headers"


def format_money(amount: float, cost: JobCost) -> str:
    """Format an amount in the currency of `cost`."""
    number = f"{amount:.2f}" if 0.1 <= amount < 100 else format_amount(amount)
    currency = cost.pricing.prices.currency if cost.pricing.prices else ""
    return f"{number} {currency}".strip()


def describe_job(cost: JobCost) -> str:
    """Describe a timed job, such as "100,000 steps take 2.5 days and cost 3,000 USD"."""
    text = f"{cost.pricing.total_steps:,} steps take {format_job_duration(cost.seconds)}"
    if cost.pricing.prices:
        text += f" and cost {format_money(cost.total, cost)}"
    return text


def format_cost_headline(summary: Summary) -> str:
    """State the cost of the fastest algorithm, and of the cheapest if that is another; "" if there is no cost."""
    costs = {}
    for row in summary.ranked:
        if row.cost and math.isfinite(row.cost.seconds):
            costs[summary.get_name(row.algorithm)] = row.cost
    if not costs:
        return ""
    fastest, cost = next(iter(costs.items()))
    if cost.pricing.total_steps:
        text = f"With {fastest}, {describe_job(cost)}"
    else:
        text = f"{fastest} costs {format_money(cost.total, cost)} to reach {summary.goal}"
    cheapest = min(costs, key=lambda name: costs[name].total)
    if cheapest != fastest:
        text += f"; {cheapest} costs {format_money(costs[cheapest].total, cost)}"
    return f"{text}."
