"""The headline figures of the README, formatted from the same summaries as the tables that they link to."""

from collections.abc import Iterable, Sequence

from docs.generators.break_even_page import format_break_even_headline
from docs.generators.cifar import CifarStudy
from docs.generators.cifar_page import format_equal_time_headline
from docs.generators.published import Publication
from docs.generators.published_tables import find_claim
from docs.generators.real_networks import Predictions, format_median
from testbed.analysis.measures.inference.significance import compute_speedup
from testbed.analysis.measures.inference.speedup import Speedup
from testbed.analysis.measures.summary import Summary
from testbed.analysis.text.formatting import format_markdown_table
from testbed.spec.engines import ENGINES
from testbed.tools.studies.pages.claim_grid import PARTLY, evaluate_grid


def format_highlights(
    predictions: Predictions,
    nbsync: Publication,
    netmax: Publication,
    netmax_check: Publication,
    cifar: CifarStudy,
    break_even: Publication,
    alone: Publication,
) -> str:
    """Format the README's table, which answers one question from each study."""
    rows = [
        ("How close is emulation to real networks?", "fidelity.md#real-networks", _format_fidelity(predictions)),
        ("Is NBSync as fast as its paper claims?", "claims.md#nbsync", _format_nbsync(nbsync)),
        ("Does NetMax gain by favouring fast links?", "claims.md#netmax", _format_netmax(netmax, netmax_check)),
        ("Which algorithm is best on CIFAR-10?", "transfer.md", format_equal_time_headline(cifar)),
        ("Can eight workers beat one?", "break-even.md", format_break_even_headline(break_even, alone)),
    ]
    cells = [(f"[{question}](docs/{page})", answer) for question, page, answer in rows]
    return format_markdown_table(["Question", "Answer"], cells)


def format_closest_rival(publication: Publication) -> str:
    """State how the fastest algorithm of an experiment compares with the next."""
    ((_, summary),) = publication.sweep.configs
    leader = summary.ranked[0].algorithm
    return f"{summary.get_name(leader)} {_compare_with_closest_rival(publication, leader)}, its closest rival."


def format_nbsync_rivals(publication: Publication) -> str:
    """State the range of NBSync's speedups over FedAvg and FedAsync in its tuned study, with the method."""
    summaries = [summary for _, summary in publication.sweep.configs]
    over_fedavg = [_compute_speedup(summary, "nbsync", "fedavg") for summary in summaries]
    of_fedasync = [_compute_speedup(summary, "fedasync", "nbsync") for summary in summaries]
    return (
        "We tuned every algorithm and scored the server's model. "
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


def _name_method(publication: Publication) -> str:
    """Return a phrase such as "in simulation", according to the engine of the study's runs."""
    engine = ENGINES[publication.engine]
    if engine.real_network:
        return "on a real network"
    return "in simulation" if engine.simulated else "in emulation"


def _format_fidelity(predictions: Predictions) -> str:
    errors = [error for item in predictions.sets for error in item.errors]
    text = (
        f"The median error is {format_median(errors)} over {len(errors)} published measurements, "
        f"and the worst is {max(map(abs, errors)):.0%}."
    )
    num_real = sum(len(item.errors) for item in predictions.sets if item.is_real_wan)
    if num_real < len(errors):
        text += f" Only {num_real} crossed a real WAN."
    return text


def _format_nbsync(publication: Publication) -> str:
    summaries = [summary for _, summary in publication.sweep.configs]
    grid = evaluate_grid(find_claim(publication), summaries)
    verdicts = {result.verdict for results in grid.values() for result in results}
    verdict = verdicts.pop() if len(verdicts) == 1 else PARTLY
    ratios = format_speedup_range(_compute_speedup(summary, "nbsync", "fedavg") for summary in summaries)
    return (
        f"The claim is {verdict} {_name_method(publication)}. "
        f"If both are tuned, NBSync is {ratios} times as fast as FedAvg."
    )


def _format_netmax(study: Publication, *checks: Publication) -> str:
    speedups = _list_control_speedups([study, *checks])
    has_gain = all(speedup and speedup.interval and speedup.interval[0] > 1 for speedup in speedups)
    return (
        f"Our reconstruction shows {'a' if has_gain else 'no'} gain {_name_method(study)}. "
        f"It is {format_speedup_range(speedups)} times as fast as random peers with equal traffic."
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
