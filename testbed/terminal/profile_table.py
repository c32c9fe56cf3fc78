"""Table of device profiles for `testbed profiles`."""

from collections.abc import Mapping
from itertools import groupby

from rich.console import Group, RenderableType
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from testbed.spec.sections.profiles import Profile


def render_profiles(profiles: Mapping[str, Profile]) -> RenderableType:
    """Render the step time, power and published throughput of each profile, grouped by source."""
    groups = groupby(profiles.items(), key=lambda entry: entry[1].source)
    return Group(*(_render_group(source, dict(entries)) for source, entries in groups))


def _render_group(source: str, profiles: Mapping[str, Profile]) -> RenderableType:
    rows = Table.grid(padding=(0, 2, 0, 0))
    for name, profile in profiles.items():
        published = ", ".join(f"{rate:g}/s at {batch}" for batch, rate in (profile.samples_per_s or {}).items())
        costs = [str(profile.step_model)] if profile.has_step_time else []
        if profile.energy is not None:
            costs.append(f"{profile.energy.computing:g} W computing, {profile.energy.waiting:g} W idle")
        if profile.gpu is not None:
            gpu = profile.gpu.to_gpu(profile.device)
            costs.append(f"{gpu.name}, {gpu.utilisation:.0%} utilisation")
            published = "peak TFLOP/s: " + ", ".join(f"{kind} {rate / 1e12:g}" for kind, rate in gpu.flops.items())
        rows.add_row(Text(name, style="bold"), "; ".join(costs), Text(published, style="dim"))
    return Group(Text(source), Padding(rows, (0, 0, 1, 2)))
