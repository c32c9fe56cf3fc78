"""The report's section on the findings of `testbed what-if`."""

from base64 import b64encode
from io import BytesIO
from typing import Any

from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from testbed.analysis.report.plotly_helpers import get_line_styles
from testbed.analysis.report.section import ReportSection
from testbed.record.results import Results
from testbed.tools.what_if.figure import plot_gains
from testbed.tools.what_if.findings import read_findings
from testbed.tools.what_if.text import PASTE_HINT, describe_gains, list_lines_to_paste, list_remarks


def build_what_if(results: Results) -> dict[str, Any] | None:
    """Return the template variables of the section, or None if no stored findings apply to these runs."""
    findings = read_findings(results)
    if findings is None:
        return None
    png = BytesIO()
    plot_gains(findings).savefig(png, format="png", dpi=200, metadata={"Software": None})
    return {
        "algorithms": [(item.label, describe_gains(item), item.best) for item in findings.algorithms],
        "image": b64encode(png.getvalue()).decode(),
        "hint": PASTE_HINT,
        "lines": list_lines_to_paste(findings),
        "remarks": list_remarks(findings),
    }


def build_section(results: Results) -> ReportSection | None:
    """Return the section, or None if no stored findings apply to these runs."""
    variables = build_what_if(results)
    if variables is None:
        return None
    env = Environment(loader=PackageLoader(str(__package__), ""), autoescape=True, undefined=StrictUndefined)
    html = env.get_template("section.html.j2").render(variables, style=get_line_styles(results))
    return ReportSection("what-if", "What if", "What would make it faster", Markup(html))
