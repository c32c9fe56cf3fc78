"""The tables of the published atlas, whose matrix has an axis of networks followed by an axis of tasks."""

from collections.abc import Callable, Mapping

from docs.generators.published import Publication
from docs.generators.time_table import format_time_table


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
    "times-by-task": format_times_by_task,
}
