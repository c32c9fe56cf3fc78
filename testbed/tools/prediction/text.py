"""The table of predicted and real times, and the sentence on the ranking."""

import math
from collections.abc import Sequence

from rich.table import Table
from rich.text import Text

from testbed.analysis.quantities import format_time
from testbed.listing import format_count, join_truncated
from testbed.spec.engines import ENGINES
from testbed.terminal.console import create_table
from testbed.tools.prediction.errors import Row, Times, list_leads
from testbed.tools.prediction.pairing import Pairing


def describe_source(pairings: Sequence[Pairing], rows: Sequence[Row]) -> str:
    """Name the kind of prediction and the number of seeds, as in "emulation, 3 seeds"."""
    kinds = dict.fromkeys("simulation" if ENGINES[item.engine].simulated else "emulation" for item in pairings)
    counts = [row.num_seeds for row in rows]
    seeds = format_count(max(counts), "seed")
    if min(counts) < max(counts):
        seeds = f"{min(counts)} to {seeds}"
    return f"{' and '.join(kinds)}, {seeds}"


def describe_rankings(pairings: Sequence[Pairing]) -> list[str]:
    """Return sentences on the rankings of all configurations. Those that held are only counted."""
    sentences = list(filter(None, map(describe_ranking, pairings)))
    if len(pairings) == 1 or not sentences:
        return sentences
    others = [describe_ranking(pairing) for pairing in pairings if not _has_held(pairing)]
    others = list(filter(None, others))
    count = f"{len(sentences) - len(others)} of {format_count(len(sentences), 'configuration')}"
    return [f"The ranking held in {count}.", *others]


def _has_held(pairing: Pairing) -> bool:
    predicted = list_leads(pairing.predicted)
    return bool(predicted) and predicted <= list_leads(pairing.real)


def describe_ranking(pairing: Pairing) -> str:
    """Say whether the predicted ranking held. Return an empty string if there is only one algorithm to rank."""
    names = pairing.real.display_names
    ranked = [label for label, row in pairing.real.ranking.items() if row.is_ranked]
    if len(ranked) < 2:
        return ""
    subject = f"For {pairing.configuration}, the ranking" if pairing.configuration else "The ranking"
    if _has_held(pairing):
        return f"{subject} held."
    predicted = list_leads(pairing.predicted)
    real = list_leads(pairing.real)
    if reversals := sorted(real & {(second, first) for first, second in predicted}):
        pairs = [f"{names[first]} beat {names[second]}" for first, second in reversals]
        return f"{subject} did not hold: against the prediction, {join_truncated(pairs)}."
    if not predicted:
        return f"{subject} cannot be checked, as the predicted times are too close to call."
    if not real:
        return f"{subject} was not confirmed, as the real runs are too close to call."
    pairs = [f"{names[first]} over {names[second]}" for first, second in sorted(predicted - real)]
    return f"{subject} held in part: no order was reversed, but there was no lead of {join_truncated(pairs)}."


def format_error(times: Times) -> str:
    """Format the error of a prediction, which is negative if reality was slower."""
    error = times.error
    return "" if error is None else f"{round(error, 3) + 0.0:+.1%}"  # adding 0.0 removes the sign of -0.0


def build_table(rows: Sequence[Row], target: str, trains: bool = False) -> Table:
    """Build the table. `target` is the formatted target, if any. Without it or `trains`, the runs only time steps."""
    has_matrix = any(row.configuration for row in rows)
    values = ["Round\npredicted" if target or trains else "Step\npredicted", "real", "error"]
    if target:
        values += [f"Time to {target}\npredicted", "real", "error"]
    table = create_table(["Configuration", "Algorithm"] if has_matrix else ["Algorithm"], values)
    for row in rows:
        cells = [row.configuration, row.name] if has_matrix else [row.name]
        for time in (row.round_time.predicted, row.round_time.real):
            cells.append("none" if math.isinf(time) else format_time(time))
        cells.append(format_error(row.round_time))
        if target:
            times = row.time_to_target
            cells += [format_time(times.predicted, row.limit), format_time(times.real, row.limit), format_error(times)]
        table.add_row(*map(Text, cells))
    return table
