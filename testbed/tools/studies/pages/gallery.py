"""The gallery page: the question, result, figure and command of each experiment."""

from textwrap import fill

from testbed.analysis.text.formatting import escape_markdown, format_code, format_image
from testbed.analysis.text.sweep import describe_sweep
from testbed.tools.studies.pages.claims import StudySummary

WIDTH = 120
"""Maximum line length in characters."""


def render_gallery_section(study: StudySummary, name: str, question: str, figure: str) -> str:
    """Format the section on one experiment. `figure` is a path relative to the page."""
    headline, question = escape_markdown(describe_sweep(study.sweep)), escape_markdown(question)
    subject = "time to target" if study.sweep.axes else "accuracy over time"
    trials = f" and {study.num_trials:,} learning rate trials" if study.num_trials else ""
    return f"""## {escape_markdown(name)}

{fill(question and f"*{question}*", WIDTH, break_on_hyphens=False)}

{fill(headline, WIDTH, break_on_hyphens=False)}

{format_image(f"{name}: {subject}", figure)}

{format_code(f"testbed run {study.run_args}")} ({study.num_runs:,} runs on the {study.engine} engine{trials})
"""
