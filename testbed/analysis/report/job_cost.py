"""The table of duration, traffic between sites and cost in the report and the dashboard."""

from testbed.analysis.quantities import MISSING
from testbed.analysis.tables import Cell, Table
from testbed.analysis.text.axis_labels import format_axis
from testbed.analysis.text.job_cost import (
    Configs,
    describe_assumptions,
    describe_ddp,
    format_job_cells,
    format_job_title,
    list_job_rows,
)


def build_job_table(configs: Configs) -> Table | None:
    """Build a table with a row per algorithm and configuration, or return None if no cost is known."""
    jobs = list_job_rows(configs)
    if not any(job.cost or job.ddp for job in jobs):
        return None
    cells = [format_job_cells(job) for job in jobs]
    headings = list(dict.fromkeys(heading for own in cells for heading in own))
    axes = {axis: list(dict.fromkeys(values[axis] for values, _ in configs)) for axis in configs[0][0]}
    rows = []
    for job, own in zip(jobs, cells, strict=True):
        row = [Cell(job.name)]
        row += [Cell(value, axes[axis].index(value)) for axis, value in job.values.items()]
        row += [Cell(*own[heading]) if heading in own else Cell(MISSING) for heading in headings]
        rows.append(row)
    axis_names = [format_axis(axis, [])[0] for axis in axes]
    note = f"{describe_ddp(configs)} {describe_assumptions(configs)}".strip()
    return Table(format_job_title(configs), ["Algorithm", *axis_names, *headings], rows, note)
