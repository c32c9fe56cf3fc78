"""Provenance of results: the software and machine that produced them, and the command that repeats them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from testbed.record.json_file import read_json
from testbed.record.provenance.invocation import read_command
from testbed.record.results import Results


def versions(results: Results) -> dict[str, str]:
    """Return versions and machine of the finished runs; where they differ, all values."""
    values_of: dict[str, dict[str, None]] = {}
    for path in results.done["path"]:
        for name, value in _named(read_json(Path(path) / "env.json")).items():
            values_of.setdefault(name, {})[str(value)] = None
    return {name: " / ".join(values) for name, values in values_of.items()}


def _named(environment: dict[str, Any]) -> dict[str, Any]:
    machine, kernel = (environment.get(part) or {} for part in ("machine", "kernel"))
    listed = {"testbed": environment.get("testbed"), "Python": environment.get("python")}
    listed |= environment.get("packages") or {}
    listed |= {"guest kernel": str(kernel.get("sha256", ""))[:12], "processor": machine.get("processor")}
    listed |= {"cores": machine.get("cores"), "system": machine.get("system")}
    return {name: value for name, value in listed.items() if value}


def command(results: Results) -> str:
    """Return the command that repeats the experiment without touching these results; empty if none was recorded.

    For one combination of a sweep, this runs the whole sweep.
    """
    if not results.specs:
        return ""
    run = next(iter(results.specs.values()))
    folder = Path(results.runs["path"].iloc[0]).parents[1]
    return read_command(folder.parent if "/" in run.experiment else folder)


def frozen_run(results: Results) -> tuple[str, str]:
    """Return the name and full spec of one run as an example; both empty if there is none."""
    for label, seed in results.specs:
        run = results.runs[(results.runs["algorithm"] == label) & (results.runs["seed"] == seed)]
        spec = Path(run["path"].iloc[0]) / "spec.yaml"
        if spec.exists():
            return f"{label} seed {seed}", spec.read_text(encoding="utf-8")
    return "", ""
