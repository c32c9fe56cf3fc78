"""`testbed profiles`: the devices whose speed or power an experiment can name."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import groupby

from rich.console import Group, RenderableType
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from testbed.spec.sections.profiles import Profile


def listed(profiles: Mapping[str, Profile]) -> RenderableType:
    """What a mini-batch takes on each or what it uses, and what was published, below the source that says so."""
    groups = groupby(profiles.items(), key=lambda entry: entry[1].source)
    return Group(*(_group(source, dict(entries)) for source, entries in groups))


def _group(source: str, profiles: Mapping[str, Profile]) -> RenderableType:
    rows = Table.grid(padding=(0, 2, 0, 0))
    for name, profile in profiles.items():
        published = ", ".join(f"{rate:g}/s at {batch}" for batch, rate in (profile.samples_per_s or {}).items())
        takes = [str(profile.per_sample)] if profile.tells_time else []
        if profile.energy is not None:
            takes.append(f"{profile.energy.computing:g} W computing, {profile.energy.waiting:g} W otherwise")
        rows.add_row(Text(name, style="bold"), "; ".join(takes), Text(published, style="dim"))
    return Group(Text(source), Padding(rows, (0, 0, 1, 2)))
