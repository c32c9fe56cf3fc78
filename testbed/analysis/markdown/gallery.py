"""Experiments as a gallery in Markdown: the question, the answer, the figure, and the command that makes it."""

from __future__ import annotations

from textwrap import fill

from testbed.analysis.markdown.claims import Studied
from testbed.analysis.text.sweep import verdict

WIDTH = 120
"""characters of a line."""


def gallery_chapter(one: Studied, name: str, question: str, figure: str) -> str:
    """Return the part about one experiment; `figure` is the path of its figure as seen from the page."""
    found = verdict(one.swept) + "".join(f" {line}." for line in one.swept.caveats)
    trials = f" and {one.trials:,} trials of learning rates" if one.trials else ""
    return f"""## {name}

{fill(f"*{question}*", WIDTH)}

{fill(found, WIDTH)}

![{name}: {"time to target" if one.swept.axes else "accuracy over time"}]({figure})

`testbed run {one.file}` ({one.runs:,} runs on the {one.engine} engine{trials})
"""
