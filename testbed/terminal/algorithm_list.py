"""Rendering of algorithm descriptions and hyperparameters."""

import json
import re
from collections.abc import Iterable

from rich.console import Group, RenderableType
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from testbed.node.algorithm_info import AlgorithmDescription
from testbed.paths import format_command
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.catalogue import is_path

FAULT_TOLERANCE = {
    "none": "may stall; crashed workers are not restarted",
    "quorum": "waits unless timeout or quorum is set; workers can rejoin",
    "full": "continues; workers can rejoin",
}
_BULLET = re.compile(r"([*-]|\d+\.) +")


def format_json(algorithms: Iterable[AlgorithmDescription]) -> str:
    """Serialise algorithm descriptions as JSON."""
    return json.dumps([info.to_dict() for info in algorithms], indent=1, ensure_ascii=False, default=str)


def render_algorithms(algorithms: Iterable[AlgorithmDescription]) -> RenderableType:
    """Render a line for each built-in algorithm, the core ones first, and then the hyperparameters of files."""
    infos = {info.name: info for info in algorithms}
    core = [name for name, row in BUILTIN_ALGORITHMS.items() if row.is_core and name in infos]
    others = [name for name in infos if name not in core and not is_path(name)]
    width = max(map(len, core + others), default=0)
    lines: list[RenderableType] = []
    for name in core + others:
        marker, style = ("*", "bold") if name in core else (" ", "")
        label = f"{marker} {name:<{width}}  ", style
        lines.append(Text.assemble(label, infos[name].summary, no_wrap=True, overflow="ellipsis"))
    command = format_command("algorithms", "NAME")
    lines.append(Text(f"\n* Core algorithms. For hyperparameters and pseudocode: {command}", "dim"))
    return Group(*lines, *(_render_summary(info) for name, info in infos.items() if is_path(name)))


def render_details(algorithms: Iterable[AlgorithmDescription]) -> RenderableType:
    """Render the summary and module docstring of each algorithm."""
    blocks: list[RenderableType] = []
    for info in algorithms:
        blocks.append(_render_summary(info))
        blocks.append(Padding(_reflow(info.text), (0, 0, 0, 2)))
        if not is_path(info.name):
            hint = Text(f"To copy its source: {format_command()} new algorithm mine --template {info.name}", "dim")
            blocks.append(Padding(hint, (0, 0, 1, 2)))
    return Group(*blocks)


def _reflow(text: str) -> RenderableType:
    """Reflow paragraphs, preserving the line breaks of indented blocks such as equations."""
    blocks: list[RenderableType] = []
    for paragraph in text.split("\n\n"):
        lines = paragraph.splitlines()
        if any(map(_BULLET.match, lines)):
            blocks.append(Padding(_render_list(lines), (0, 0, 1, 0)))
        elif any(line.startswith(" ") for line in lines):
            indented = [Padding(Text(line.lstrip()), (0, 0, 0, len(line) - len(line.lstrip()))) for line in lines]
            blocks.append(Padding(Group(*indented), (0, 0, 1, 0)))
        else:
            blocks.append(Padding(Text(" ".join(lines)), (0, 0, 1, 0)))
    return Group(*blocks)


def _render_list(lines: list[str]) -> RenderableType:
    """Render a list with hanging indents, after the sentence that introduces it."""
    start = next(index for index, line in enumerate(lines) if _BULLET.match(line))
    items = Table.grid(padding=(0, 1, 0, 0))
    for item in re.split(r"\n(?=(?:[*-]|\d+\.) )", "\n".join(lines[start:])):
        marker, *words = item.split()
        items.add_row(Text(marker), Text(" ".join(words)))
    return Group(Text(" ".join(lines[:start])), items) if start else items


def _render_summary(info: AlgorithmDescription) -> RenderableType:
    settings = Table.grid(padding=(0, 2, 0, 0))
    settings.add_column(overflow="fold", min_width=max((len(setting.name) for setting in info.hparams), default=0))
    settings.add_column(overflow="fold")
    settings.add_column(ratio=1)
    for setting in info.hparams:
        default = "" if setting.required else f" = {json.dumps(setting.default, ensure_ascii=False, default=str)}"
        kind = ", ".join([setting.type, *setting.constraints, *(["required"] if setting.required else [])])
        description = f"Extension. {setting.description}" if setting.extension else setting.description
        settings.add_row(Text(f"{setting.name}{default}"), Text(kind, style="dim"), Text(description))
    lines: list[RenderableType] = [Text(info.summary)] if info.summary else []
    fields = {"roles": ", ".join(info.roles), "family": info.family, "status": info.status}
    lines.append(Text("; ".join(f"{key}: {value}" for key, value in fields.items() if value), style="dim"))
    lines.append(Text(f"worker failures: {FAULT_TOLERANCE.get(info.fault_tolerance, info.fault_tolerance)}", "dim"))
    if info.hparams:
        lines.append(Padding(settings, (0, 0, 0, 2)))
    if info.reference:
        lines.append(Text(info.reference, style="italic dim"))
    return Group(Text(info.name, style="bold"), Padding(Group(*lines), (0, 0, 1, 2)))
