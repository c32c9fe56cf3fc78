"""`testbed doctor`: check engine requirements and measure the machine's capacity."""

import json
from dataclasses import astuple, dataclass
from textwrap import fill, indent
from typing import Annotated

import typer
from rich.console import Console
from rich.text import Text

from testbed.engines.registry import check_host
from testbed.listing import format_count, join_names
from testbed.spec.engines import ENGINES, LOCAL_ENGINES
from testbed.system.checks import Check, format_checks, get_failed_checks
lazy from testbed.engines.virtual.benchmark import BenchmarkError, measure_throughput
lazy from testbed.engines.virtual.capacity import get_max_guests, get_max_workers, get_memory_budget
lazy from testbed.engines.virtual.checks import suggest_kernel_fix
lazy from testbed.engines.virtual.kernel.lookup import find_kernel
lazy from testbed.spec.parsing.diagnostics import format_unknown
lazy from testbed.system.resources import count_cpus, get_free_memory
lazy from testbed.usercode.confinement.execution import find_refusal

DEFAULT_ENGINE = next(iter(ENGINES))
_INDENT = " " * 9
_JSON_KEYS = ("cores", "free_memory", "runs_at_once", "most_workers", "traffic")
"""Keys for `--json` output, in `HostCapacity` field order."""


@dataclass(frozen=True)
class HostCapacity:
    """Capacity of this machine for the virtual engine. Values that were not measured are None."""

    num_cores: int
    free_memory: int | None
    """Free memory in bytes."""
    max_jobs: int | None = None
    max_workers: int | None = None
    """Maximum number of workers in one run with a small model."""
    throughput: float | None = None
    """Throughput between two hosts of a guest, in bytes per second."""


def doctor(
    engine: Annotated[str | None, typer.Argument(help=f"Engine to check: {', '.join(ENGINES)}.")] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Check the requirements of each engine.

    Also measures the capacity of this machine. Exits with 0 if the given engine (default: virtual) is available.
    """
    if engine is not None and engine not in ENGINES:
        raise typer.BadParameter(format_unknown(engine, "an engine", ENGINES))
    with Console(stderr=True).status("checking this machine"):
        by_engine = {name: check_host(name) for name in ([engine] if engine else LOCAL_ENGINES)}
        host = _measure(by_engine)
    if as_json:
        print(json.dumps(_to_json(by_engine, host), indent=2))
    else:
        print_diagnosis(by_engine, host, Console(highlight=False))
        if refusal := find_refusal():
            print(f"Checks cannot confine your code ({refusal}), so it can change your files; see docs/own-code.md.")
    if get_failed_checks(by_engine[engine or DEFAULT_ENGINE]):
        raise typer.Exit(1)


def _measure(by_engine: dict[str, list[Check]]) -> HostCapacity:
    """Measure the machine's capacity, benchmarking a guest if possible. A boot failure is added to `by_engine`."""
    host = HostCapacity(count_cpus(), get_free_memory())
    checks = by_engine.get("virtual")
    if checks is None or get_failed_checks(checks):
        return host
    kernel = find_kernel()
    assert kernel is not None
    try:
        throughput = measure_throughput(kernel)
    except BenchmarkError as error:
        checks.append(Check("guest boot", False, str(error), suggest_kernel_fix(kernel)))
        return host
    memory = get_memory_budget()
    return HostCapacity(host.num_cores, host.free_memory, get_max_guests(memory), get_max_workers(memory), throughput)


def _to_json(by_engine: dict[str, list[Check]], host: HostCapacity) -> dict[str, object]:
    engines = {
        name: {"works": not get_failed_checks(checks), "needs": [check.to_dict() for check in checks]}
        for name, checks in by_engine.items()
    }
    return {"engines": engines, "machine": dict(zip(_JSON_KEYS, astuple(host), strict=True))}


def print_diagnosis(by_engine: dict[str, list[Check]], host: HostCapacity, out: Console) -> None:
    """Print the status of each engine, failed checks with hints, and the machine's capacity."""
    for name, checks in by_engine.items():
        status = Text("unavailable", "red") if get_failed_checks(checks) else Text("available", "green")
        out.print(Text.assemble((f"{name:<8} ", "bold"), status, f": {ENGINES[name].description}"))
        if passed := ", ".join(_format_requirement(check) for check in checks if check.passed):
            text = fill(f"found: {passed}", out.width - len(_INDENT), break_on_hyphens=False)
            out.print(indent(text, _INDENT), markup=False, style="dim")
    # List optional requirements only for engines that are available or were explicitly requested.
    ready = {name: checks for name, checks in by_engine.items() if len(by_engine) == 1 or not get_failed_checks(checks)}
    _print_failures("", {name: get_failed_checks(checks) for name, checks in by_engine.items()}, out)
    optional = {
        name: [check for check in checks if check.optional and not check.passed] for name, checks in ready.items()
    }
    _print_failures(" for some experiments", optional, out)
    out.print(f"\n{_describe_machine(host)}")


def _print_failures(qualifier: str, missing: dict[str, list[Check]], out: Console) -> None:
    """Print failed checks and their hints, grouped by the engines that they affect."""
    affected: dict[Check, list[str]] = {}
    for name, checks in missing.items():
        for check in checks:
            affected.setdefault(check, []).append(name)
    for engines in dict.fromkeys(map(tuple, affected.values())):
        verb = "needs" if len(engines) == 1 else "need"
        out.print(f"\n{join_names(engines)} {verb}{qualifier}")
        group = [check for check, names in affected.items() if tuple(names) == engines]
        out.print(format_checks(group), markup=False, soft_wrap=True)  # keep commands copyable


def _format_requirement(check: Check) -> str:
    """Return the name of a requirement, with its version if known."""
    return f"{check.name} {check.detail}" if check.detail[:1].isdigit() else check.name


def _describe_machine(host: HostCapacity) -> str:
    text = format_count(host.num_cores, "core")
    if host.free_memory is not None:
        text += f", {host.free_memory / 1e9:.0f} GB of free memory"
    if host.throughput is not None:
        speed = float(f"{host.throughput / 1e6:.2g}")
        runs = format_count(host.max_jobs or 1, "run")
        text += f": {runs} in parallel, or one with up to {host.max_workers} workers.\n"
        text += f"Emulation throughput: {speed:g} MB/s per guest."
    return text
