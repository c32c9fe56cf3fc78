"""`testbed doctor`: which engines work on this machine, what the others lack, and its capacity."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, replace
from textwrap import fill
from typing import Annotated

import typer
from rich.console import Console
from rich.text import Text

from testbed.engines.examined import ABOUT, needs_of
from testbed.engines.host.checks import Need, format_needs, unmet_needs
from testbed.terminal.console import several

DEFAULT = next(iter(ABOUT))
_INDENT = " " * 9


@dataclass(frozen=True)
class Machine:
    """The capacity of this machine on the virtual engine; None where it was not measured."""

    cores: int
    free_memory: int | None
    """bytes"""
    runs_at_once: int | None = None
    most_workers: int | None = None
    """in one run, with a small model."""
    traffic: float | None = None
    """bytes a second between two hosts of a guest."""


def doctor(
    engine: Annotated[
        str | None, typer.Argument(help=f"Only one engine: {', '.join(ABOUT)}.", show_default=False)
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Check which engines work here, and what the others need.

    Also says how much this machine can carry. The exit code is 0 if the named engine works, by default the virtual one.
    """
    from testbed.spec.parsing.diagnostics import unknown

    if engine is not None and engine not in ABOUT:
        raise typer.BadParameter(unknown(engine, "an engine", ABOUT))
    with Console(stderr=True).status("checking this machine"):
        found = {name: needs_of(name) for name in ([engine] if engine else ABOUT)}
        machine = _measure(found)
    if as_json:
        print(json.dumps(_plain(found, machine), indent=2))
    else:
        show(found, machine, Console(highlight=False))
    if unmet_needs(found[engine or DEFAULT]):
        raise typer.Exit(1)


def _measure(found: dict[str, list[Need]]) -> Machine:
    """Measure the machine, with a guest's speed if guests can run; one that does not boot is added to `found`."""
    from testbed.engines.host.resources import cores, free_memory

    machine = Machine(cores(), free_memory())
    needs = found.get("virtual")
    if needs is None or unmet_needs(needs):
        return machine
    from testbed.engines.virtual.benchmark import NoGuest, speed
    from testbed.engines.virtual.capacity import max_guests, max_workers, memory_for_guests
    from testbed.engines.virtual.checks import kernel_remedy
    from testbed.engines.virtual.kernel.build import find_kernel

    kernel = find_kernel()
    assert kernel is not None
    try:
        traffic = speed(kernel)
    except NoGuest as error:
        needs.append(Need("a guest that boots", False, str(error), kernel_remedy(kernel)))
        return machine
    memory = memory_for_guests()
    return replace(machine, runs_at_once=max_guests(memory), most_workers=max_workers(memory), traffic=traffic)


def _plain(found: dict[str, list[Need]], machine: Machine) -> dict[str, object]:
    engines = {
        name: {"works": not unmet_needs(needs), "needs": [asdict(need) for need in needs]}
        for name, needs in found.items()
    }
    return {"engines": engines, "machine": asdict(machine)}


def show(found: dict[str, list[Need]], machine: Machine, out: Console) -> None:
    """Print which engines work, what is missing with its remedy, and the machine's capacity."""
    for name, needs in found.items():
        verdict = Text("does not work here", "red") if unmet_needs(needs) else Text("works", "green")
        out.print(Text.assemble((f"{name:<8} ", "bold"), verdict, f": {ABOUT[name]}"))
        if there := ", ".join(_briefly(need) for need in needs if need.met):
            out.print(_indented(f"there: {there}", out.width), markup=False, style="dim")
    # What only some experiments need is listed once the engine works, or if it was asked about.
    ready = {name: needs for name, needs in found.items() if len(found) == 1 or not unmet_needs(needs)}
    _advise("", {name: unmet_needs(needs) for name, needs in found.items()}, out)
    _advise(" for some experiments", {name: list(filter(_is_extra, needs)) for name, needs in ready.items()}, out)
    out.print(f"\n{_in_words(machine)}")


def _is_extra(need: Need) -> bool:
    return need.optional and not need.met


def _advise(purpose: str, missing: dict[str, list[Need]], out: Console) -> None:
    """Print what is missing, once for all engines that need it, with the remedies."""
    needy: dict[Need, list[str]] = {}
    for name, needs in missing.items():
        for need in needs:
            needy.setdefault(need, []).append(name)
    for engines in dict.fromkeys(map(tuple, needy.values())):
        out.print(f"\n{_and(engines)} need{'s' * (len(engines) == 1)}{purpose}")
        theirs = [need for need, names in needy.items() if tuple(names) == engines]
        out.print(format_needs(theirs), markup=False, soft_wrap=True)  # commands in one piece, to be copied


def _indented(text: str, width: int) -> str:
    return fill(text, width, initial_indent=_INDENT, subsequent_indent=_INDENT, break_on_hyphens=False)


def _briefly(need: Need) -> str:
    """Return its name, and its version if known."""
    name = need.what.partition(",")[0]
    return f"{name} {need.found}" if need.found[:1].isdigit() else name


def _and(names: tuple[str, ...]) -> str:
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1])))


def _in_words(machine: Machine) -> str:
    words = several(machine.cores, "core")
    if machine.free_memory is not None:
        words += f", {machine.free_memory / 1e9:.0f} GB of free memory"
    if machine.traffic is not None:
        speed = float(f"{machine.traffic / 1e6:.2g}")
        runs = several(machine.runs_at_once or 1, "run")
        words += f": {runs} at once, or one of up to {machine.most_workers} workers.\n"
        words += f"A guest carries {speed:g} MB of emulated traffic a second."
    return words
