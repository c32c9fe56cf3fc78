"""Formatting of the duration, traffic and price of a whole job."""

import math

from testbed.analysis.measures.cost.job_cost import JobCost
from testbed.analysis.measures.summary import Summary
from testbed.analysis.quantities import format_amount, format_job_duration
from testbed.analysis.text.plan_options import list_options

ACCURACY_NOTE = "Equal steps do not mean equal accuracy"
RING_NOTE = "Traffic assumes a ring for all-reduce, and excludes packet headers"


def format_money(amount: float, cost: JobCost) -> str:
    """Format an amount in the currency of `cost`."""
    number = f"{amount:.2f}" if 0.1 <= amount < 100 else format_amount(amount)
    currency = cost.pricing.prices.currency if cost.pricing.prices else ""
    return f"{number} {currency}".strip()


def describe_job(cost: JobCost, qualifier: str = "") -> str:
    """Describe a timed job, such as "100,000 steps take 2.5 days and cost 3,000 USD". `qualifier` precedes both."""
    text = f"{cost.pricing.total_steps:,} steps take {qualifier}{format_job_duration(cost.seconds)}"
    if cost.pricing.prices:
        text += f" and cost {qualifier}{format_money(cost.total, cost)}"
    return text


def format_cost_headline(summary: Summary) -> str:
    """State the cost of the fastest algorithm, and of the cheapest if that is another; "" if there is no cost."""
    options = list_options(summary.with_display_names().ranked)
    jobs = [(option, option.cost) for option in options if option.cost and math.isfinite(option.cost.seconds)]
    if not jobs:
        return ""
    fastest, cost = jobs[0]
    if cost.pricing.total_steps:
        text = f"With {fastest.name}, {describe_job(cost, fastest.qualifier)}"
    else:
        text = f"{fastest.name} costs {format_money(cost.total, cost)} to reach {summary.goal}"
    cheapest, lowest = min(jobs, key=lambda job: job[1].total)
    if cheapest is not fastest:
        text += f"; {cheapest.name} costs {cheapest.qualifier}{format_money(lowest.total, cost)}"
    return f"{text}."
