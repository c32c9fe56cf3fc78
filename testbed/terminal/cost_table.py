"""The terminal's table of duration, traffic between sites and cost."""

from collections.abc import Iterator

from rich.text import Text

from testbed.analysis.quantities import MISSING
from testbed.analysis.text.job_cost import (
    Configs,
    describe_assumptions,
    describe_ddp,
    format_job_cells,
    format_job_title,
    list_job_rows,
)
from testbed.terminal.console import Block, create_table

EXPERIMENT_COLUMNS = ("DDP step", "Duration", "Between sites", "Device cost", "Traffic cost", "Cost", "As DDP")
SWEEP_COLUMNS = ("Step", "DDP step", "Duration", "Between sites", "Cost", "As DDP")


def format_costs(configs: Configs) -> Iterator[Block]:
    """Yield a table with a row per algorithm and configuration, and its assumptions, if any value is known."""
    rows = list_job_rows(configs)
    cells = [format_job_cells(row) for row in rows]
    axes = list(configs[0][0])
    wanted = SWEEP_COLUMNS if axes else EXPERIMENT_COLUMNS
    headings = [heading for heading in wanted if any(heading in own for own in cells)]
    if "As DDP" in headings:  # both do not fit into 80 columns
        headings.remove("Between sites")
    if not headings:
        return
    table = create_table(["Algorithm", *axes], headings)
    table.title = Text(format_job_title(configs))
    for row, own in zip(rows, cells, strict=True):
        texts = [own[heading][0] if heading in own else MISSING for heading in headings]
        table.add_row(*map(Text, [row.name, *row.values.values(), *texts]))
    yield table
    if ddp := describe_ddp(configs):
        yield ddp
    if assumptions := describe_assumptions(configs):
        yield assumptions
