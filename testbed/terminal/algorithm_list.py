"""Algorithms and their hyper-parameters as text."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Iterable

from rich.console import Group, RenderableType
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from testbed.node.algorithm_info import AlgorithmDescription


def json_of(found: Iterable[AlgorithmDescription]) -> str:
    """Return the same information as JSON."""
    return json.dumps([dataclasses.asdict(one) for one in found], indent=1, ensure_ascii=False, default=str)


def listed(found: Iterable[AlgorithmDescription]) -> RenderableType:
    """Return a paragraph for each algorithm."""
    return Group(*(_paragraph(one) for one in found))


def in_full(found: Iterable[AlgorithmDescription]) -> RenderableType:
    """Return each algorithm with the whole docstring of its file."""
    return Group(*(Group(_paragraph(one), Padding(_prose(one.text), (0, 0, 0, 2))) for one in found))


def _prose(text: str) -> RenderableType:
    """Wrap paragraphs to the width, but keep the lines of indented ones, like equations."""
    blocks: list[RenderableType] = []
    for paragraph in text.split("\n\n"):
        lines = paragraph.splitlines()
        if any(line.startswith(" ") for line in lines):
            set_in = [Padding(Text(line.lstrip()), (0, 0, 0, len(line) - len(line.lstrip()))) for line in lines]
            blocks.append(Padding(Group(*set_in), (0, 0, 1, 0)))
        else:
            blocks.append(Padding(Text(" ".join(lines)), (0, 0, 1, 0)))
    return Group(*blocks)


def _paragraph(one: AlgorithmDescription) -> RenderableType:
    settings = Table.grid(padding=(0, 2, 0, 0))
    settings.add_column(overflow="fold", min_width=max((len(setting.name) for setting in one.settings), default=0))
    settings.add_column(overflow="fold")
    settings.add_column(ratio=1)
    for setting in one.settings:
        default = "" if setting.required else f" = {json.dumps(setting.default, ensure_ascii=False, default=str)}"
        kind = ", ".join([setting.type, *setting.limits, *(["required"] if setting.required else [])])
        settings.add_row(Text(f"{setting.name}{default}"), Text(kind, style="dim"), Text(setting.explanation))
    lines: list[RenderableType] = [Text(one.purpose)] if one.purpose else []
    facts = {"roles": ", ".join(one.roles), "family": one.family, "status": one.status}
    lines.append(Text("; ".join(f"{key}: {fact}" for key, fact in facts.items() if fact), style="dim"))
    if one.settings:
        lines.append(Padding(settings, (0, 0, 0, 2)))
    if one.reference:
        lines.append(Text(one.reference, style="italic dim"))
    return Group(Text(one.name, style="bold"), Padding(Group(*lines), (0, 0, 1, 2)))
