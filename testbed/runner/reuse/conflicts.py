"""The refusal to mix finished runs with changed settings, and the commands that resolve it."""

from pathlib import Path

from testbed.errors import UserError
from testbed.paths import format_command
from testbed.runner.run_command import RunCommand, align_actions


class ConflictError(UserError):
    """A finished run has different settings than the experiment."""

    problem = ""
    """The message without its remedies. It starts with the changed keys."""
    target = ""
    """The new target, if nothing else has changed and the finished runs can be compared at it."""


def build_conflict(problem: str, remedies: str = "", target: str = "") -> ConflictError:
    """Return the error for a problem. The default remedy does not depend on the command."""
    remedies = remedies or "To move the old results aside, use testbed run --replace (replace=True in Python)."
    error = ConflictError(f"{problem}\n{remedies}")
    error.problem = problem
    error.target = target
    return error


def add_commands(error: ConflictError, command: RunCommand, root: Path, reason: str = "") -> ConflictError:
    """Return the error with one command per line. `root` has the old results, and `reason` explains the change."""
    problem = error.problem
    if reason:
        problem += f"\n{reason}."
    if not command.arguments:
        return build_conflict(problem)
    report = ["report", str(root)]
    rows = [
        ("Move the old results aside:", str(command.add("--replace"))),
        ("Keep both:", str(command.with_new_name())),
    ]
    if error.target:
        rows.append(("Apply the target to the old results:", format_command(*report, "--target", error.target)))
    else:
        rows.append(("Read the old results:", format_command(*report)))
    return build_conflict(problem, f"Choose one:\n{align_actions(rows)}")
