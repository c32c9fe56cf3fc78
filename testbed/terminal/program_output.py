"""What programs on the hosts of a network write, and how they ended."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from testbed.terminal.console import several

if TYPE_CHECKING:
    from testbed.engines.programs.supervisor import Line, Outcome


def printer(names: Sequence[str]) -> Callable[[Line], None]:
    """Return a function that prints a line, after its process's name if there are several."""
    width = max(map(len, names)) if len(names) > 1 else 0

    def show(line: Line) -> None:
        prefix = f"{line.name:{width}} | " if width else ""
        print(prefix + line.text, file=sys.stderr if line.error else sys.stdout, flush=True)

    return show


def ending(outcome: Outcome) -> str:
    """Say how the programs ended, and after how much virtual time."""
    failed = [f"{name} ({_cause(code)})" for name, code in outcome.codes.items() if code]
    parts = [f"failed: {', '.join(failed)}"] if failed else []
    if outcome.running:
        parts.append(f"still running: {', '.join(outcome.running)}" + (f"; {outcome.fault}" if outcome.fault else ""))
    elif outcome.fault:
        parts.append(outcome.fault)
    if not parts:
        parts = [
            f"{several(len(outcome.codes), 'program')} ended after {max(outcome.times.values()):.6g} s of virtual time"
        ]
    if outcome.sent is not None:
        parts.append(f"{outcome.sent / 1e6:.3g} MB crossed the links between sites")
    return "; ".join(parts)


def _cause(code: int) -> str:
    return signal.Signals(-code).name if code < 0 else f"exit code {code}"
