"""Provenance of results: software versions, machine and reproduction command."""

import re
from pathlib import Path
from typing import Any

from testbed.analysis.algorithm_names import get_display_names
from testbed.record.json_file import read_json
from testbed.record.masked_files import read_masked
from testbed.record.provenance.invocation import read_command
from testbed.record.results import Results
from testbed.spec.hidden_values import list_hidden_values
from testbed.spec.loader.matrix import format_cell_name
from testbed.spec.parsing.diagnostics import quote

MAX_SPEC_LINES = 1000
"""Number of lines above which the middle of a spec is omitted, as it lists every host and link."""


def collect_versions(results: Results) -> dict[str, str]:
    """Collect the software versions and machine details of the finished runs, joining values that differ."""
    values_by_name: dict[str, dict[str, None]] = {}
    for path in results.done["path"]:
        for name, value in _extract_versions(read_json(Path(path) / "env.json")).items():
            values_by_name.setdefault(name, {})[str(value)] = None
    return {name: " / ".join(values) for name, values in values_by_name.items()}


def _extract_versions(environment: dict[str, Any]) -> dict[str, Any]:
    machine, kernel = (environment.get(part) or {} for part in ("machine", "kernel"))
    fields = {"testbed": environment.get("testbed"), "Python": environment.get("python")}
    fields |= environment.get("packages") or {}
    fields |= {"guest kernel": str(kernel.get("sha256", ""))[:12]}
    fields |= {"kernel release": kernel.get("release"), "kernel compiler": kernel.get("compiler")}
    fields |= {"CPU": machine.get("processor"), "cores": machine.get("cores"), "system": machine.get("system")}
    return {name: value for name, value in fields.items() if value}


def read_rerun_command(results: Results) -> str:
    """Return the recorded command that reruns the experiment in another directory, or "" if there is none.

    For one configuration of a sweep, the command runs the whole sweep.
    """
    if not results.specs:
        return ""
    run = next(iter(results.specs.values()))
    directory = Path(results.runs["path"].iloc[0]).parents[1]
    return read_command(directory.parent if "/" in run.experiment else directory)


def mask_directory_name(page: str, results: Results) -> str:
    """Mask the credentials after which earlier versions named the directory of a sweep's configuration."""
    for run in results.specs.values():
        for value in list_hidden_values(run):
            # The end of a cell's name, such as "=abc", whatever its axis.
            label = format_cell_name({"axis": quote(value).strip('"')}).removeprefix("axis")
            for setting in re.split("[/,]", run.experiment):
                if setting.endswith(label):
                    page = re.sub(rf"{re.escape(setting)}(?![\w-])", setting.removesuffix(label) + "=hidden", page)
    return page


def read_example_spec(results: Results) -> tuple[str, str]:
    """Return the name and YAML spec of the first run that has one, or two empty strings."""
    for label, seed in results.specs:
        run = results.runs[(results.runs["algorithm"] == label) & (results.runs["seed"] == seed)]
        spec = Path(run["path"].iloc[0]) / "spec.yaml"
        if spec.exists():
            lines, half = read_masked(spec).splitlines(keepends=True), MAX_SPEC_LINES // 2
            if len(lines) > MAX_SPEC_LINES:
                lines[half:-half] = [f"# {len(lines) - MAX_SPEC_LINES:,} lines are omitted; see spec.yaml\n"]
            return f"{get_display_names(results)[label]} seed {seed}", "".join(lines)
    return "", ""
