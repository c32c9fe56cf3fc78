"""The tables of the published atlas, whose matrix has an axis of networks followed by an axis of tasks."""

from collections.abc import Callable, Mapping

from docs.generators.published import Publication
from docs.generators.time_table import format_time_table
from testbed.analysis.measures.summary import Verdict
from testbed.analysis.text.formatting import capitalise, format_markdown_table
from testbed.analysis.text.outcomes import format_time_to_target
from testbed.tools.studies.pages.rankings import format_profile_table


def format_leaders(publication: Publication) -> str:
    """Format the algorithm with the shortest median time in each configuration, and those that tie with it."""
    rows = []
    for values, summary in publication.sweep.configs:
        cells = ["none reaches the target", "", "", ""]
        if leaders := summary.winners:
            first, *tied = leaders
            epochs = f"{first.time.value / first.epoch.value:.0f}" if first.epoch else ""
            ties = ", ".join(result.algorithm for result in tied) or "none"
            if summary.verdict is Verdict.UNCERTAIN:
                ties += f" ({summary.verdict})"
            cells = [first.algorithm, format_time_to_target(first), epochs, ties]
        rows.append([*values.values(), *cells])
    axes = map(capitalise, publication.sweep.axes)
    header = [*axes, "Shortest median", "Time to target", "Epochs", "Too close to call"]
    return format_markdown_table(header, rows)


def format_times_by_task(publication: Publication) -> str:
    """Format the seconds to target, with a table for each task and a column for each network."""
    network, task = publication.sweep.axes
    sections = []
    for name in publication.sweep.axes[task]:
        columns = {values[network]: summary for values, summary in publication.sweep.configs if values[task] == name}
        goal = next(iter(columns.values())).goal
        sections.append(f"### `{name}`, seconds to {goal}\n\n{format_time_table(columns)}")
    return "\n".join(sections)


TABLES: Mapping[str, Callable[..., str]] = {
    "leaders": format_leaders,
    "profile": lambda publication: format_profile_table(publication.sweep),
    "times-by-task": format_times_by_task,
}
