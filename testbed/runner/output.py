"""The summary of what the runs of a batch printed, and of their tracebacks."""

import logging
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.listing import format_count
from testbed.paths import format_command
from testbed.record.output import FILE, FILES_DIR, RAISED, SETUP, Line, format_last_output, read_output
from testbed.record.superseded import get_rerun_path
from testbed.system.breakpoints import DebuggerQuit

if TYPE_CHECKING:
    from testbed.record.run_dir import RunDir
    from testbed.runner.events import Listener
    from testbed.runner.executor import WorkItems

MAX_RUNS = 3
"""Number of runs whose output is shown."""


def format_debug_hint(arguments: Sequence[str]) -> str:
    """Name the command that opens the debugger, given the arguments of an experiment that was read from a file."""
    if not arguments:
        return 'To debug it: testbed.run(experiment, engine="sim", pdb=True)'
    words = list(arguments)
    if "--engine" in words:
        position = words.index("--engine")
        del words[position : position + 2]
    return f"To debug it: {format_command('run', *words, '--engine', 'sim', '--pdb')}"


@contextmanager
def show_output(work: WorkItems, listener: Listener, hint: str, only_on_error: bool = False) -> Iterator[None]:
    """Pass the output of the runs that a block executes to `listener`, also if it fails or is interrupted."""
    earlier = [_get_log_time(run_dir) for _, run_dir in work]  # an interrupt leaves the logs of some stale runs
    is_wanted = True
    try:
        yield
        is_wanted = not only_on_error
        _log_written_files(work)
    except DebuggerQuit:  # the prompt has shown the output
        is_wanted = False
        raise
    finally:
        executed = [item for item, time in zip(work, earlier, strict=True) if _get_log_time(item[1]) != time]
        if is_wanted and (text := describe_output(executed, hint)):
            listener.printed(text)


def _find_latest(run_dir: RunDir) -> Path:
    """Return the directory of the latest attempt at a run."""
    rerun = get_rerun_path(run_dir.path)  # remains only if it failed
    return rerun if rerun.is_dir() else run_dir.path


def _get_log_time(run_dir: RunDir) -> int | None:
    try:
        return (_find_latest(run_dir) / FILE).stat().st_mtime_ns
    except OSError:
        return None


def _mask_progress(line: Line) -> str:
    """Return the text of a line, or only the title of a progress bar, whose timings differ between runs."""
    return re.sub(r"\d+%\|.*", "", line.text).strip()


def describe_output(work: WorkItems, hint: str = "") -> str:
    """Return the last output of one run per algorithm and its location, or "" if no run printed anything.

    Failed runs take precedence, and `hint` follows their tracebacks. What every run prints while it loads the data
    and the model appears once.
    """
    logs = []
    for run, run_dir in work:
        directory = _find_latest(run_dir)
        if (directory / FILE).is_file():
            logs.append((run, directory))
    logs.sort(key=lambda item: (item[1] / "DONE").exists())
    blocks: dict[str, str] = {}
    has_traceback = False
    labels: set[str] = set()
    shown: set[str] = set()
    for run, directory in logs:
        if run.algorithm.label not in labels and len(blocks) < MAX_RUNS:
            labels.add(run.algorithm.label)
            lines = read_output(directory / FILE)
            if blocks and (directory / "DONE").exists():
                lines = [line for line in lines if line.node != SETUP.node or _mask_progress(line) not in shown]
                if not lines:
                    continue
            shown.update(_mask_progress(line) for line in lines if line.node == SETUP.node)
            has_traceback = has_traceback or any(line.kind == RAISED for line in lines)
            heading = f"Last output of {run.title} seed {run.seed} (all of it: {directory / FILE}):"
            blocks[run.algorithm.label] = f"{heading}\n{format_last_output(lines)}"
    paragraphs = list(blocks.values())
    if len(logs) > len(blocks):
        paragraphs.append(f"{len(logs)} runs have an {FILE} in their directories.")
    if has_traceback and hint:
        paragraphs.append(hint)
    return "\n\n".join(paragraphs)


def _log_written_files(work: WorkItems) -> None:
    """Say where the files that programs wrote have gone."""
    directories = [path for _, run_dir in work if (path := _find_latest(run_dir) / FILES_DIR).is_dir()]
    if not directories:
        return
    text = f"the programs' files are in {directories[0]}"
    if directories[1:]:
        text += f", and likewise for {format_count(len(directories) - 1, 'other run')}"
    if any(run.algorithm.is_timing_only for run, _ in work):
        text += "; timing-only weights are placeholders"
    logging.getLogger(__name__).info("%s", text)
