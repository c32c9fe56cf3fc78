"""Output and exit status of the programs started by `testbed exec`."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from testbed.analysis.text.formatting import format_count

if TYPE_CHECKING:
    from testbed.engines.programs.supervisor import OutputLine, ProgramResult


def create_printer(names: Sequence[str]) -> Callable[[OutputLine], None]:
    """Return a function that prints output lines, prefixed with the process name if there are several processes."""
    width = max(map(len, names)) if len(names) > 1 else 0

    def show(line: OutputLine) -> None:
        prefix = f"{line.name:{width}} | " if width else ""
        print(prefix + line.text, file=sys.stderr if line.is_stderr else sys.stdout, flush=True)

    return show


def format_outcome(outcome: ProgramResult) -> str:
    """Summarise the exit status, virtual time and traffic of the programs."""
    failed = [f"{name} ({_format_exit_code(code)})" for name, code in outcome.exit_codes.items() if code]
    parts = [f"failed: {', '.join(failed)}"] if failed else []
    if outcome.running:
        parts.append(f"still running: {', '.join(outcome.running)}" + (f"; {outcome.error}" if outcome.error else ""))
    elif outcome.error:
        parts.append(outcome.error)
    if not parts:
        elapsed = max(outcome.exit_times.values())
        duration = f"{elapsed:.3f} s" if elapsed >= 1 else f"{elapsed * 1e3:.1f} ms"
        parts = [f"{format_count(len(outcome.exit_codes), 'program')} finished in {duration} (virtual time)"]
    if outcome.total_bytes is not None:
        parts.append(f"WAN traffic: {outcome.total_bytes / 1e6:,.3f} MB")
    return "; ".join(parts)


def _format_exit_code(code: int) -> str:
    return signal.Signals(-code).name if code < 0 else f"exit code {code}"
