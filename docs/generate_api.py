"""Generate api.md from the docstrings of the public API. `make docs` runs this script."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import griffe

PAGE = Path(__file__).with_name("api.md")
PUBLIC = {
    "testbed": [
        "run", "load", "load_or_run", "what_if", "Experiment", "Results", "WhatIf", "UserError", "read_labelled_text",
        "LabelledText",
    ],
    "testbed.api": None,
    "testbed.record": None,
    "testbed.analysis.comparison": ["Comparison", "Curve"],
    "testbed.analysis.exports": ["comparison_frame", "export"],
    "testbed.analysis.figures.timeline": ["timeline"],
    "testbed.analysis.measures.milestones": ["milestones"],
    "testbed.engines.sim.trial": ["trial", "Trial"],
    "testbed.runner.events": ["Listener"],
}  # fmt: skip
"""Public names by module. None selects the module's `__all__`."""
MIXINS = {"testbed.scripting.plots.Plots"}
"""Internal base classes whose members are documented with their subclass."""
HEADER = """\
<!-- Generated from docstrings by docs/generate_api.py. Do not edit. -->
# API reference

This page defines the public Python API, which remains backward compatible. `testbed.Algorithm` and `testbed.Node` are
aliases of the classes in `testbed.api`.

Two classes are named `Results`. `testbed.run` and `testbed.load` return `testbed.Results`, which has the answer and the
plots. `testbed.record.Results` holds only the stored runs, and is the one that `Comparison` takes.

Everything else is internal, and may change or be removed. Internal modules, classes, functions, members and keyword
arguments that were renamed remain available under their old names, with a `DeprecationWarning`. `testbed/compat.json`
lists them. Where a replacement takes other arguments, the names that this file maps to `testbed.deprecated` accept the
old ones."""


def format_docstring(member: Any) -> Iterator[str]:
    """Yield the sections of a Google-style docstring as Markdown."""
    for section in member.docstring.parse("google", warnings=False, returns_multiple_items=False):
        if isinstance(section.value, str):
            yield section.value
        elif section.kind.value == "admonition":
            yield f"**{section.title}**\n\n```text\n{section.value.description}\n```"
        else:
            yield f"**{section.kind.value.capitalize()}**"
            yield "\n".join(
                format_item(item.annotation if section.kind.value == "raises" else item.name, item.description)
                for item in section.value
            )


def format_item(name: object, description: str) -> str:
    """Format one list item."""
    return f"* {f'`{name}`: ' if name else ''}{' '.join(description.split())}"


def format_member(name: str, member: Any, level: int = 3) -> Iterator[str]:
    """Yield the Markdown blocks for a class, function or attribute.

    Raises:
        ValueError: If a public name has no docstring.
    """
    if member.is_attribute and not member.docstring and isinstance(member.value, griffe.ExprName):
        yield f"{'#' * level} {name}\n\nAlias of `{member.value}`."
        return
    if not member.docstring:
        raise ValueError(f"{member.path} is public but has no docstring")
    yield f"{'#' * level} {name}"
    if member.is_function:
        yield f"`{'async ' if 'async' in member.labels else ''}{member.signature()}`"
    elif member.is_class and "__init__" in member.members and "dataclass" not in member.labels:
        yield f"`{member.signature()}`"
    yield from format_docstring(member)
    if member.is_class:
        members = dict(member.members)
        for base in member.resolved_bases:
            if base.path in MIXINS:
                members |= base.members
        children = [child for child in members.values() if not child.name.startswith("_")]
        if attributes := [child for child in children if child.is_attribute and child.docstring]:
            yield "**Attributes**"
            yield "\n".join(format_item(child.name, child.docstring.value) for child in attributes)
        for child in children:
            if child.is_function:
                yield from format_member(f"{name}.{child.name}", child, level + 1)


def generate() -> str:
    """Return the contents of the page."""
    package = griffe.load("testbed", search_paths=[PAGE.parents[1]])
    blocks = [HEADER]
    for path, names in PUBLIC.items():
        module = package.modules_collection[path]
        blocks.append(f"## {path}")
        for name in names or module.exports:
            member = module.members[name]
            blocks.extend(format_member(name, member.final_target if member.is_alias else member))
    return "\n\n".join(blocks) + "\n"


if __name__ == "__main__":
    PAGE.write_text(generate(), encoding="utf-8")
