"""The gallery page: the question, result, figure and command of each experiment."""

from __future__ import annotations

from textwrap import fill

from testbed.analysis.markdown.claims import Studied
from testbed.analysis.text.sweep import verdict

WIDTH = 120
"""Maximum line length in characters."""


def gallery_chapter(study: Studied, name: str, question: str, figure: str) -> str:
    """Format the section on one experiment. `figure` is a path relative to the page."""
    headline = verdict(study.swept) + "".join(f" {line}." for line in study.swept.caveats)
    trials = f" and {study.trials:,} learning rate trials" if study.trials else ""
    return f"""## {name}

{fill(f"*{question}*", WIDTH)}

{fill(headline, WIDTH)}

![{name}: {"time to target" if study.swept.axes else "accuracy over time"}]({figure})

`testbed run {study.file}` ({study.runs:,} runs on the {study.engine} engine{trials})
"""
