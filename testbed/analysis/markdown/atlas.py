"""A suite of networks and trainings as a page of Markdown: who is first in each, by how much, and why."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from math import isfinite
from textwrap import fill

from tabulate import tabulate

from testbed.analysis.markdown.gallery import WIDTH
from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.measures.summary import Summary
from testbed.analysis.measures.sweep import Swept, ahead_in, leaders
from testbed.analysis.text.caption import compute_in_words, network_in_words
from testbed.analysis.text.events import events_in_words
from testbed.analysis.text.headline import NOTHING, time_in_words
from testbed.analysis.text.leaders import factor_between, first_in_words
from testbed.analysis.text.workload import task_in_words
from testbed.spec.experiment import Experiment
from testbed.spec.metric import METRICS
from testbed.spec.sweep import Sweep

HEAD = "# Which algorithm on which network?\n"
LIMITS = (
    "The rankings hold for these tasks, targets and hyperparameters only. They say nothing about longer training or "
    "larger models, and a task that the control `local` solves cannot rank communication methods."
)
LEGEND = (
    "A question mark means that the gap to the fastest is not significant, so the order is not certain. The "
    "time to the target depends on how many samples workers process in a second, the pace, and on how many are needed. "
    "The last column compares both for the next algorithm that is clearly slower."
)
OTHERS = 4
"""algorithms that are named beside the fastest."""


def atlas_chapters(swept: Swept, suite: Sweep, figure: str, command: str, limits: str = "") -> Iterator[str]:
    """Yield the limits, the networks, the map and all algorithms, then a chapter for each value of the first axis.

    Of a single axis, there is one table. `suite` has all algorithms, those included that trials have left out.
    `limits` is Markdown on the limits of this suite.
    """
    axis, *others = swept.axes
    yield f"{fill(_conditions(swept, suite.first), WIDTH)}\n\nTo run it again: `{command}`\n"
    yield f"## Limits\n\n{fill(LIMITS, WIDTH)}\n"
    if limits.strip():
        yield f"{limits.strip()}\n"
    yield "## Overview\n"
    if others:
        yield _tabulate_links(swept, suite, axis)
        yield from _kinds(suite, others)
    shades = "Darker cells mean a larger lead. White ones have no clear winner.\n" * swept.crowded
    yield f"![Who is first on which network]({figure})\n\n{shades}"
    if swept.crowded:
        yield _whole_field(swept, axis, [choice.label for choice in suite.first.algorithms])
    yield f"## Results\n\n{fill(LEGEND, WIDTH)}\n"
    for value in swept.axes[axis] if others else [""]:
        if others:
            yield f"### {_capital(value)}\n"
            yield f"{fill(_shared(_network, suite, axis, value), WIDTH)}\n"
        yield _who_is_first(swept, others or [axis], {axis: value} if others else {})


def _conditions(swept: Swept, experiment: Experiment) -> str:
    """Say what was compared, and how."""
    able, tune = len(experiment.algorithms), experiment.tune
    seeds = max(one.seeds for _, summary in swept.parts for one in summary.algorithms)
    where = f"{'a simulated' if swept.truth else 'an emulated'} network with {seeds} seed{'s' * (seeds > 1)}"
    words = f"{able} algorithms ran on {where} in each combination."
    if tune is not None:
        *lower, highest = (f"{rate:g}" for rate in sorted(tune.lr))
        rates = f"learning rates of {', '.join(lower)} and {highest}" if lower else f"a learning rate of {highest}"
        who = "they" if tune.finalists is None else f"the {tune.finalists} fastest"
        words = f"{able} algorithms tried {rates} in each combination. Then {who} ran on {where}."
        if lower and (number := _fastest_with(swept, max(tune.lr))):
            words += f" In {number} of {len(swept.parts)}, the fastest took {highest}; a higher one may suit it better."
    if seeds > 1:
        words += f" Times are medians, with {interval_name(seeds)}."
    if experiment.workload.payload:
        words += " The models are small, but their messages weigh as much as those of a larger one."
    return words + "".join(f" {line}." for line in swept.caveats)


def _fastest_with(swept: Swept, rate: float) -> int:
    """Return the number of combinations whose fastest algorithm has that learning rate."""
    fastest = [leaders(summary)[:1] for _, summary in swept.parts]
    return sum(
        rates.get(one.algorithm) == rate for first, rates in zip(fastest, swept.rates, strict=True) for one in first
    )


def _tabulate_links(swept: Swept, suite: Sweep, axis: str) -> str:
    """Return a table with the links of each value of an axis."""
    rows = [(value, _shared(_links, suite, axis, value)) for value in swept.axes[axis]]
    head = (_capital(axis), "Links")
    return f"{tabulate(rows, headers=head, tablefmt='github')}\n"


def _kinds(suite: Sweep, axes: Sequence[str]) -> Iterator[str]:
    """Say what names like "convex" stand for."""
    for axis in axes:
        for value in dict.fromkeys(part.values[axis] for part in suite.parts):
            if words := _shared(_training, suite, axis, value):
                yield fill(f"* **{value}:** {words}", WIDTH, subsequent_indent="  ")
    yield ""


def _shared(described: Callable[[Experiment], str], suite: Sweep, axis: str, value: str) -> str:
    """Describe the experiments with a value; empty where they differ in what is described."""
    found = {described(part.experiment) for part in suite.parts if part.values[axis] == value}
    return found.pop() if len(found) == 1 else ""


def _training(experiment: Experiment) -> str:
    horizon = experiment.horizon.horizon()
    goal = METRICS[horizon.metric].shown(horizon.target)
    return f"{task_in_words(experiment.workload.workload())}, to {goal}"


def _links(experiment: Experiment) -> str:
    return network_in_words(experiment.network.network)


def _network(experiment: Experiment) -> str:
    """For example "8 workers, star, 155 Mbit/s, RTT to the server 60 ms; modelled compute 200 ms/step"."""
    topology, load = experiment.network, experiment.workload.workload()
    words = [network_in_words(topology.network), events_in_words(topology.events, topology.traffic)]
    if experiment.compute:
        words.append(compute_in_words(experiment.compute.compute(topology.network.workers, load.batch)))
    if load.payload:
        words.append(f"messages of {load.payload / 1e6:.4g} MB")
    return "; ".join(filter(None, words))


def _whole_field(swept: Swept, axis: str, labels: Sequence[str]) -> str:
    """Say of each algorithm where it is first or may be as fast."""
    ahead = ahead_in(swept)
    rows = [
        (label, len(places), "; ".join(dict.fromkeys(values[axis] for values in places)))
        for label, places in ahead.items()
    ]
    head = ("Algorithm", f"Not clearly beaten (of {len(swept.parts)})", _capital(axis))
    table: str = tabulate(rows, headers=head, tablefmt="github")
    never = ", ".join(label for label in labels if label not in ahead)
    rest = fill(f"Always beaten, or not among the fastest in trials: {never}.", WIDTH) if never else ""
    return "\n".join([f"## All {len(labels)} algorithms\n", table, "", rest, ""])


def _who_is_first(swept: Swept, named: Sequence[str], chosen: Mapping[str, str]) -> str:
    """Return a table of the combinations with the chosen values; `named` axes tell them apart."""
    rows = []
    for values, summary in swept.parts:
        if chosen.items() <= values.items():
            rest = ", ".join(values[name] for name in named)
            time = time_in_words(summary.algorithms[0])
            rows.append((rest, first_in_words(summary), time, _others(summary), _reason(summary)))
    head = (_capital(", ".join(named)), "Fastest", f"Time to {swept.goal}", "Others", "Why")
    return f"{tabulate(rows, headers=head, tablefmt='github')}\n"


def _capital(words: str) -> str:
    return f"{words[:1].upper()}{words[1:]}"


def _others(summary: Summary) -> str:
    """For example "ssgd 1.1x?, fedavg 1.3x; hop misses the target"."""
    if not (ahead := leaders(summary)):
        return NOTHING
    first, *others = summary.ranked
    there = [one for one in others if isfinite(one.time.middle)]
    factors = ", ".join(
        f"{one.algorithm} {factor_between(first, one)}{'?' * (one in ahead)}".rstrip() for one in there[:OTHERS]
    )
    missing = [one.algorithm for one in others if one not in there]
    missed = f"{', '.join(missing)} miss{'es' * (len(missing) == 1)} the target" if 0 < len(missing) <= OTHERS else ""
    return "; ".join(filter(None, [factors, missed])) or "nobody else arrives"


def _reason(summary: Summary) -> str:
    """Say why the next algorithm takes longer: its pace, and the samples it needs, as factors of the first one's."""
    first, ahead = summary.algorithms[0], leaders(summary)
    slower = [one for one in summary.ranked if isfinite(one.time.middle) and one not in ahead]
    if not slower or not first.samples or not slower[0].samples or not first.time.middle:
        return NOTHING
    longer, more = slower[0].time.middle / first.time.middle, slower[0].samples / first.samples
    return f"{slower[0].algorithm}: {more / longer:.2g}x the pace, {more:.2g}x the samples"
