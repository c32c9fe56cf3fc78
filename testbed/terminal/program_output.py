"""Output and exit status of the programs started by `testbed exec`."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from testbed.analysis.text.formatting import format_count

if TYPE_CHECKING:
    from testbed.engines.programs.supervisor import Line, Outcome


def printer(names: Sequence[str]) -> Callable[[Line], None]:
    """Return a function that prints output lines, prefixed with the process name if there are several processes."""
    width = max(map(len, names)) if len(names) > 1 else 0

    def show(line: Line) -> None:
        prefix = f"{line.name:{width}} | " if width else ""
        print(prefix + line.text, file=sys.stderr if line.error else sys.stdout, flush=True)

    return show


def ending(outcome: Outcome) -> str:
    """Summarise the exit status, virtual time and traffic of the programs."""
    failed = [f"{name} ({_format_exit_code(code)})" for name, code in outcome.codes.items() if code]
    parts = [f"failed: {', '.join(failed)}"] if failed else []
    if outcome.running:
        parts.append(f"still running: {', '.join(outcome.running)}" + (f"; {outcome.fault}" if outcome.fault else ""))
    elif outcome.fault:
        parts.append(outcome.fault)
    if not parts:
        elapsed = max(outcome.times.values())
        parts = [f"{format_count(len(outcome.codes), 'program')} ended after {elapsed:.6g} s of virtual time"]
    if outcome.sent is not None:
        parts.append(f"{outcome.sent / 1e6:.3g} MB crossed the links between sites")
    return "; ".join(parts)


def _format_exit_code(code: int) -> str:
    return signal.Signals(-code).name if code < 0 else f"exit code {code}"
