"""The sections that tools add to reports. A tool is imported only if it has stored something."""

from pathlib import Path

lazy from testbed.analysis.report.section import ReportSection, SectionBuilder
lazy from testbed.record.results import Results
lazy from testbed.tools.what_if.report import build_section


def _build_what_if(results: Results) -> ReportSection | None:
    if results.done.empty:
        return None
    experiment_dir = Path(results.done["path"].iloc[0]).absolute().parents[1]
    # The configurations of a sweep are one level deeper.
    if not any(experiment_dir.parent.glob("*-what-if")) and not any(experiment_dir.parent.parent.glob("*-what-if")):
        return None
    return build_section(results)


TOOL_SECTIONS: tuple[SectionBuilder, ...] = (_build_what_if,)
