"""The files that `testbed what-if` writes."""

import logging
from pathlib import Path

from testbed.analysis.exports import escape_formulas
from testbed.analysis.figures.comparison import save_figure
from testbed.errors import UserError, convert_write_errors
from testbed.paths import restore_ownership
from testbed.runner.reporting.comparison import REPORT_FILE, WRITE_HINT, write_report
from testbed.runner.reporting.report_cache import reuse_outputs, update_report
from testbed.runner.reporting.stored_runs import compare_experiment
from testbed.spec.engines import ENGINES
from testbed.spec.loader.sweep import Sweep
from testbed.system.atomic_write import write_atomically
from testbed.tools.what_if.figure import plot_gains
from testbed.tools.what_if.findings import SUFFIX, Findings, read_findings, write_findings
from testbed.tools.what_if.report import build_section

log = logging.getLogger(__name__)


def write_outputs(sweep: Sweep, findings: Findings, results: Path) -> list[tuple[str, Path]]:
    """Write the chart and the table, and update the experiment's reports. Return the title and path of each file."""
    cell = sweep.first.name.partition("/")[2]
    directory = results / (sweep.tuning_dir + SUFFIX) / cell
    with convert_write_errors(WRITE_HINT), restore_ownership(directory):
        directory.mkdir(exist_ok=True)
        write_findings(findings, directory)
        table = write_atomically(directory / "what_if.csv", escape_formulas(findings.to_frame()).to_csv(index=False))
        figure, _ = save_figure(plot_gains(findings), directory, "what_if")
    files = [("Figure", figure), ("Table", table)]
    for name in (sweep.tuning_dir, *(f"{sweep.tuning_dir}-{engine}" for engine in ENGINES)):
        if _update_report(results / name / cell):
            files.append(("Report", results / name / cell / REPORT_FILE))
    return files


def _update_report(root: Path) -> bool:
    """Rewrite the report of an experiment directory if the findings apply to its runs, and return whether they do."""
    if not any(root.glob("*/seed=*/DONE")):
        return False
    try:
        comparison = compare_experiment(root)
    except UserError as error:
        log.warning("the report of %s was not updated: %s", root, error)
        return False
    if comparison is None or read_findings(comparison.results) is None:
        log.info("the report of %s was not updated, because its runs have other settings or code", root)
        return False
    with restore_ownership(root), reuse_outputs(comparison) as outputs:
        return root / REPORT_FILE in update_report(comparison, [build_section], outputs, write_report)
