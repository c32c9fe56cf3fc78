"""The headline figures of the README, formatted from the same summaries as the tables that they link to."""

from collections.abc import Iterable, Sequence

from docs.generators.learning import LearningResults
from docs.generators.link_speed_tables import LONG_PATH
from docs.generators.published import Publication
from docs.generators.published_tables import find_claim
from docs.generators.real_networks import Predictions, format_median
from testbed.analysis.measures.inference.significance import compute_speedup
from testbed.analysis.measures.inference.speedup import Speedup
from testbed.analysis.measures.summary import Summary
from testbed.spec.engines import ENGINES
from testbed.tools.studies.pages.claim_grid import PARTLY, evaluate_grid

FAST_LINK = 5e9
"""Bandwidth, in bit/s, at which compute utilisation is quoted."""


def format_highlights(
    predictions: Predictions,
    link_speed: Publication | None,
    nbsync: Publication,
    netmax: Publication,
    learning: LearningResults | None = None,
    *netmax_checks: Publication,
) -> str:
    """Format one finding each on real networks, NBSync and NetMax, and on learning and TCP settings if given."""
    lines = [_format_fidelity(predictions)]
    if learning:
        lines.append(_format_learning(learning))
    if link_speed:
        lines.append(_format_tcp(link_speed))
    lines += [_format_nbsync(nbsync), _format_netmax(netmax, *netmax_checks)]
    return "\n".join(f"* {line}" for line in lines)


def format_closest_rival(publication: Publication) -> str:
    """State how the fastest algorithm of an experiment compares with the next."""
    ((_, summary),) = publication.sweep.configs
    leader = summary.ranked[0].algorithm
    return f"{summary.get_name(leader)} {_compare_with_closest_rival(publication, leader)}, its closest rival."


def format_nbsync_rivals(publication: Publication) -> str:
    """State the range of NBSync's speedups over FedAvg and FedAsync in its tuned study, with the method."""
    return f"We tuned every algorithm and scored the server's model. {_compare_nbsync(publication)}"


def _compare_nbsync(publication: Publication) -> str:
    summaries = [summary for _, summary in publication.sweep.configs]
    over_fedavg = [_compute_speedup(summary, "nbsync", "fedavg") for summary in summaries]
    of_fedasync = [_compute_speedup(summary, "fedasync", "nbsync") for summary in summaries]
    return (
        f"Depending on the bandwidth and the slowest worker, NBSync is {compare_speed(over_fedavg, 'FedAvg')}. "
        f"FedAsync (asynchronous FedAvg) is {compare_speed(of_fedasync, 'NBSync')}."
    )


def format_netmax_control(*publications: Publication) -> str:
    """State the range of NetMax's speedups over its control, in a study and in the checks that repeat it."""
    control = "an algorithm that picks its peers at random and sends as much data between sites"
    return f"NetMax is {compare_speed(_list_control_speedups(publications), control)}."


def compare_speed(speedups: Sequence[Speedup | None], rival: str) -> str:
    """Return a phrase such as "1.50 times as fast as FedAvg", which says "slower" if a ratio is below 1."""
    ratios = format_speedup_range(speedups)
    is_slower = [speedup.factor < 1 for speedup in speedups if speedup is not None]
    if not any(is_slower):
        return f"{ratios} times as fast as {rival}"
    relation = "slower" if all(is_slower) else "sometimes slower and sometimes faster"
    return f"{relation} than {rival}: {ratios} times as fast"


def _name_study(publication: Publication) -> str:
    """Return a phrase such as "our simulated study", according to the engine of the study's runs."""
    engine = ENGINES[publication.engine]
    if engine.real_network:
        return "our real-network study"
    return "our simulated study" if engine.simulated else "our emulated study"


def _format_fidelity(predictions: Predictions) -> str:
    errors = [error for item in predictions.sets for error in item.errors]
    text = (
        f"**Emulated times and transfer rates have a median error of {format_median(errors)}** against {len(errors)} "
        f"[real measurements](docs/fidelity.md#real-networks). The worst error is {max(map(abs, errors)):.0%}"
    )
    independent = [item for item in predictions.sets if not item.informed_design and not item.is_calibrated]
    others = [error for item in independent for error in item.errors]
    if 0 < len(others) < len(errors):
        text += (
            f". For the {len(others)} measurements that were not used to design or calibrate the testbed, "
            f"the median error is {format_median(others)}"
        )
    num_real = sum(len(item.errors) for item in predictions.sets if item.is_real_wan)
    if 0 < num_real < len(errors):
        text += f". Only {num_real} of the {len(errors)} crossed a real WAN"
    return f"{text}."


def _format_learning(results: LearningResults) -> str:
    frameworks = (results.flower, results.ddp)
    rounds = sum(item.rounds for item in frameworks)
    equal_rounds = sum(item.equal_rounds for item in frameworks)
    scope = "every round" if equal_rounds == rounds else f"{equal_rounds} of {rounds} rounds"
    low, high = sorted(item.slowdown for item in frameworks)
    return (
        f"**Our FedAvg matches Flower's accuracy, and our all-reduce matches PyTorch DDP's,** in {scope} of "
        f"[our comparison](docs/fidelity.md#learning). Our versions omit those frameworks' own protocols, so the "
        f"frameworks' rounds take {low:.1f} to {high:.1f} times as long as ours."
    )


def _format_tcp(publication: Publication) -> str:
    utilisation = {
        curve.axis_values["tcp"]: point.stats.utilisation
        for curve in publication.sweep.bandwidth_curves
        for point in curve.points
        if curve.axis_values["rtt"] == LONG_PATH and point.rate == FAST_LINK
    }
    return (
        "**Better TCP settings raise the share of time that DiLoCo's workers spend computing "
        f"from {utilisation['CUBIC stock']:.1%} to {utilisation['BBR tuned']:.1%}** "
        f"in [{_name_study(publication)}](docs/link-speed.md) of a fast, long path without packet loss."
    )


def _format_nbsync(publication: Publication) -> str:
    if not publication.sweep.axes:  # an example tests no claim
        return format_closest_rival(publication)
    claim = find_claim(publication)
    claimed = format_speedup_range(Speedup(factor) for factors in claim.faster_than.values() for factor in factors)
    grid = evaluate_grid(claim, [summary for _, summary in publication.sweep.configs])
    verdicts = {result.verdict for results in grid.values() for result in results}
    verdict = verdicts.pop() if len(verdicts) == 1 else PARTLY
    return (
        f"**NBSync's claim to be {claimed} times as fast as its rivals is {verdict}** in "
        f"[{_name_study(publication)}](docs/claims.md#nbsync). {_compare_nbsync(publication)} "
        "We tuned every algorithm and scored the server's model, but our model is small, so this does not refute "
        "the paper."
    )


def _format_netmax(study: Publication, *checks: Publication) -> str:
    speedups = _list_control_speedups([study, *checks])
    has_gain = all(speedup and speedup.interval and speedup.interval[0] > 1 for speedup in speedups)
    return (
        f"**NetMax shows {'a' if has_gain else 'no'} gain from favouring fast links** in "
        f"[{_name_study(study)}](docs/claims.md#netmax). "
        "A NetMax worker fetches other workers' models, and prefers the peers to which it has fast links. "
        f"{format_netmax_control(study, *checks)} "
        "We reconstructed NetMax from its paper's abstract, and our model is small, so this does not refute the paper."
    )


def _list_control_speedups(publications: Iterable[Publication]) -> list[Speedup | None]:
    summaries = [summary for item in publications for _, summary in item.sweep.configs]
    return [_compute_speedup(summary, "netmax", "equal-traffic") for summary in summaries]


def _compare_with_closest_rival(publication: Publication, algorithm: str) -> str:
    """Return a phrase such as "ties with FedAvg" or "is 1.50 times as fast as FedAvg"."""
    ((_, summary),) = publication.sweep.configs
    rival = next(row.algorithm for row in summary.ranked if row.algorithm != algorithm)
    if {algorithm, rival} <= {row.algorithm for row in summary.winners}:
        relation = "ties with" if summary.is_shown_tie else "is too close to call against"
        return f"{relation} {summary.get_name(rival)}"
    return f"is {_format_speedup(publication, algorithm, rival)} {summary.get_name(rival)}"


def _compute_speedup(summary: Summary, algorithm: str, baseline: str) -> Speedup | None:
    rows = {row.algorithm: row for row in summary.algorithms}
    return compute_speedup(rows[algorithm], rows[baseline])


def _format_speedup(publication: Publication, algorithm: str, baseline: str) -> str:
    ((_, summary),) = publication.sweep.configs
    speedup = format_speedup_range([_compute_speedup(summary, algorithm, baseline)])
    return f"{speedup} times as fast as"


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
