"""Typer classes that group `--help` output by `rich_help_panel` and share global options with subcommands."""

from __future__ import annotations

from collections.abc import Iterable
from copy import copy
from enum import StrEnum
from typing import Any

from typer.core import TyperCommand, TyperGroup

MAX_SUMMARY_LENGTH = 1000
"""Length limit for command summaries, high enough to disable truncation."""
_MAX_NAME_WIDTH = 30
"""Width above which Click moves a description to the next line."""
MIN_SECTIONED_PARAMS = 9
"""Minimum number of parameters for which a command's options are grouped into sections."""


class Heading(StrEnum):
    """Sections of `testbed --help`, in display order."""

    RUN = "Run and compare"
    CREATE = "Create"
    INSPECT = "Inspect"
    VALIDATE = "Validate"
    SYSTEM = "System"


class SectionedGroup(TyperGroup):
    """Root command group. Lists commands by section and accepts `--log-level` after any of them."""

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(**kwargs)
        option = copy(next(param for param in self.params if param.name == "log_level"))
        option.expose_value = False
        for command in self.commands.values():
            for target in (command, *getattr(command, "commands", {}).values()):
                target.params.append(option)

    def list_commands(self, ctx: Any) -> list[str]:
        """Return the names of all commands, sorted by section."""
        headings = {name: getattr(command, "rich_help_panel", None) for name, command in self.commands.items()}
        return sorted(headings, key=lambda name: [*Heading, None].index(headings[name]))

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """Write the list of commands."""
        rows = []
        for name in self.list_commands(ctx):
            if not (command := self.commands[name]).hidden:
                heading = getattr(command, "rich_help_panel", None) or "Commands"
                rows.append((heading, name, command.get_short_help_str(MAX_SUMMARY_LENGTH)))
        _write_sections(rows, formatter)


class SectionedCommand(TyperCommand):
    """Command that groups a long list of options into sections, in order of first use."""

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write the lists of arguments and options."""
        if len(self.params) < MIN_SECTIONED_PARAMS:
            super().format_options(ctx, formatter)
            return
        rows = []
        for parameter in self.get_params(ctx):
            if (record := parameter.get_help_record(ctx)) is not None:
                default = "Arguments" if parameter.param_type_name == "argument" else "Options"
                rows.append((getattr(parameter, "rich_help_panel", None) or default, *record))
        _write_sections(rows, formatter)


def _write_sections(rows: Iterable[tuple[str, str, str]], formatter: Any) -> None:
    """Write (heading, name, description) rows, aligning the descriptions across sections."""
    sections: dict[str, list[tuple[str, str]]] = {}
    for heading, name, description in rows:
        sections.setdefault(heading, []).append((name, description))
    width = min(_MAX_NAME_WIDTH, max(len(name) for section in sections.values() for name, _ in section))
    for heading, section in sections.items():
        with formatter.section(heading):
            formatter.write_dl([(f"{name:<{width}}", description) for name, description in section])
