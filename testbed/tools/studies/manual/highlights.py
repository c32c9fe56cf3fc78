"""The headline figures of the README, formatted from the same summaries as the tables that they link to."""

from __future__ import annotations

from collections.abc import Iterable

from testbed.analysis.measures.significance import compute_speedup
from testbed.analysis.measures.speedup import Speedup
from testbed.analysis.text.formatting import join_names
from testbed.tools.studies.manual.learning import MNIST_TARGETS, LearningResults
from testbed.tools.studies.manual.link_speed_tables import LONG_PATH
from testbed.tools.studies.manual.real_networks import Predictions, format_median
from testbed.tools.studies.published import Publication

FAST_LINK = 5e9
"""Bandwidth, in bit/s, at which compute utilisation is quoted."""
NETMAX_BASELINES = {
    "no-monitor": "without its monitor",
    "adpsgd-blocking": "blocking AD-PSGD",
    "adpsgd": "non-blocking AD-PSGD, whose passive workers keep computing during an exchange",
}


def format_highlights(
    predictions: Predictions,
    link_speed: Publication,
    nbsync: Publication,
    netmax: Publication,
    learning: LearningResults | None = None,
) -> str:
    """Format one line each on real networks, learning, NBSync's experiment, NetMax's experiment and socket buffers."""
    utilisation = {
        curve.axis_values["tcp"]: point.stats.utilisation
        for curve in link_speed.sweep.bandwidth_curves
        for point in curve.points
        if curve.axis_values["rtt"] == LONG_PATH and point.rate == FAST_LINK
    }
    lines = [_format_fidelity(predictions)]
    if learning:
        lines.append(_format_learning(learning))
    lines += [
        "[NBSync](docs/default-experiment.md#one-experiment-per-paper) lets workers keep training while a server "
        "averages their updates. With unequal workers behind slow links, and scored by the average of their "
        "models, it is "
        f"{_format_speedup(nbsync, 'nbsync', _find_closest_rival(nbsync, 'nbsync'))}, its closest rival, on a small "
        "MLP: `testbed run nbsync`.",
        _format_netmax(netmax),
        f"At {FAST_LINK / 1e9:g} Gbit/s and {LONG_PATH}, DiLoCo [computes](docs/link-speed.md) "
        f"{utilisation['CUBIC stock']:.1%} of the time with Linux's default TCP settings, and "
        f"{utilisation['BBR tuned']:.1%} with BBR and tuned buffers.",
    ]
    return "\n".join(f"* {line}" for line in lines)


def _format_netmax(publication: Publication) -> str:
    ((_, summary),) = publication.sweep.configs
    rows = {row.algorithm: row for row in summary.algorithms}
    speedups = []
    for label, description in NETMAX_BASELINES.items():
        if label in rows:
            speedup = format_speedup_range([compute_speedup(rows["netmax"], rows[label])])
            is_tie = rows["netmax"] in summary.winners and rows[label] in summary.winners
            remark = " (a tie)" if is_tie else ""
            speedups.append(f"{speedup} times as fast{remark} as {description}")
    return (
        "[NetMax](docs/claims.md#netmax) lets each worker mix its model with a random peer's, and favours peers on "
        f"fast links. On three servers, and by the same score, our reconstruction is {join_names(speedups)}: "
        "`testbed run netmax`."
    )


def _find_closest_rival(publication: Publication, algorithm: str) -> str:
    ((_, summary),) = publication.sweep.configs
    return next(row.algorithm for row in summary.ranked if row.algorithm != algorithm)


def _format_fidelity(predictions: Predictions) -> str:
    errors = [error for item in predictions.sets for error in item.errors]
    informed = sum(len(item.points) for item in predictions.sets if item.informed_design)
    calibrated = sum(len(item.points) for item in predictions.sets if item.is_calibrated)
    real_wan = sum(len(item.points) for item in predictions.sets if item.is_real_wan)
    text = (
        f"Against {len(errors)} [transfers and steps on real machines](docs/fidelity.md#real-networks), the median "
        f"error is {format_median(errors)}, and the range is {min(errors):+z.0%} to {max(errors):+z.0%}. "
        "Most use stock socket buffers, whereas the testbed's default is tuned."
    )
    if informed or calibrated or real_wan:  # older summaries do not record these
        text += (
            f" Of these points, {informed} informed the design, {calibrated} use calibrated hosts, and {real_wan} "
            "crossed a real WAN."
        )
    return text


def _format_learning(results: LearningResults) -> str:
    flower = results.flower
    ddp = results.ddp
    target = MNIST_TARGETS[-1]
    ours = join_names([curve.format_rounds_to(target) for curve in results.mnist])
    theirs = join_names([str(rounds[f"{target:.0%}"]) for rounds in results.published_rounds.values()])
    return (
        "FedAvg and all-reduce have [exactly Flower's and DDP's accuracy](docs/fidelity.md#learning) in "
        f"{flower.equal_rounds + ddp.equal_rounds} of {flower.rounds + ddp.rounds} rounds. On the same network, "
        f"Flower's rounds take {flower.slowdown:.1f} times as long, and DDP's {ddp.slowdown:.1f} times. "
        f"On MNIST, our FedAvg runs need {ours} rounds to {target:.0%}, against {theirs} in published runs."
    )


def _format_speedup(publication: Publication, algorithm: str, baseline: str) -> str:
    ((_, summary),) = publication.sweep.configs
    rows = {row.algorithm: row for row in summary.algorithms}
    speedup = format_speedup_range([compute_speedup(rows[algorithm], rows[baseline])])
    return f"{speedup} times as fast as {summary.get_name(baseline)}"


def format_speedup_range(speedups: Iterable[Speedup | None]) -> str:
    """Format the range of speedups, which is open at an end where an algorithm missed the target."""
    known = [speedup for speedup in speedups if speedup is not None]
    bounds = {speedup.bound for speedup in known}
    low, high = (f"{extreme(speedup.factor for speedup in known):.2f}" for extreme in (min, max))
    if bounds >= {"<", ">"}:
        return f"less than {low} to more than {high}"
    if "<" in bounds:
        return f"at most {high}"
    if ">" in bounds:
        return f"at least {low}"
    return low if low == high else f"{low} to {high}"
