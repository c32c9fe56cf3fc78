"""Run the reference cases, summarise their output, and compare it with `reference.json`."""

import json
import math
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from testbed.engines.preflight import require_engines, require_workload
from testbed.errors import UserError
from testbed.record.host_usage import TIMING_NOTES
from testbed.record.revisions import get_revision, list_components
from testbed.record.run_dir import RunDir
from testbed.record.tables import MEAN, read_rows
from testbed.runner.executor import LocalExecutor
from testbed.spec.run import RunSpec
from tests.regression.cases import build_run
from tests.support.timeout import TIMEOUT

FILE = Path(__file__).with_name("reference.json")
UPDATE_COMMAND = "python -m tests.regression.update"
SIM_TIME_RTOL, VIRTUAL_TIME_RTOL, LOSS_RTOL, SENSITIVE_RTOL = 1e-9, 0.02, 1e-4, 2e-3
"""Relative tolerances. Simulated times may differ only by rounding; counts and bytes must be equal."""
SENSITIVE_LOSSES = ("dgc", "demo", "slim_dp", "sparseloco", "bits", "resnet", "mobilenet", "netmax", "muon")
"""Name substrings of cases that amplify rounding errors through top-k, signs, low precision, depth or a solver."""
SENSITIVE_SIZES = ("hermes", "netmax")
"""Name substrings of cases that send floats as text, so that message sizes depend on rounding."""
STEP = TIMING_NOTES["seconds"], TIMING_NOTES["compute"]
"""The notes of a timing-only run that stand in for its phases."""

Output = dict[str, list[float]]


def load_references(file: Path = FILE) -> dict[str, Any]:
    return json.loads(file.read_text())


def find_missing_requirement(name: str) -> str:
    """Return why this machine cannot run a case, or an empty string."""
    run = build_run(name)
    try:
        require_workload([run])
        require_engines([run])
    except UserError as error:
        return str(error)
    return ""


def run_case(name: str, results: Path) -> Output:
    """Run a case on its engine and summarise the tables that it writes."""
    run = build_run(name)
    run_dir = RunDir.for_run(results, run)
    LocalExecutor(require_engines([run]), jobs=1, timeout=TIMEOUT).run(
        [(run, run_dir)], lambda _: None, keep_going=False
    )
    assert run_dir.done, f"{name}: {run_dir.failure}"
    return summarise(run, run_dir)


def summarise(run: RunSpec, run_dir: RunDir) -> Output:
    """Reduce a run to a few numbers. Additional columns, notes and evaluations at its end do not change them."""
    messages, spans, metrics = (read_rows(run_dir.table_path(name)) for name in ("messages", "spans", "metrics"))
    if run.engine != "sim":  # which messages precede the horizon depends on the kernel build
        messages, spans = [row for row in messages if row["version"] < 3], []
        evaluations = [row for row in metrics if row["version"] <= 3]
    else:
        first_in_interval: dict[int, Any] = {}
        for row in metrics:
            if row["time"] < 0.8 * run.horizon.time and (row["distance"] is None or row["node"] == MEAN):
                first_in_interval.setdefault(int(row["time"] / run.horizon.evaluate_every + 1e-9), row)
        evaluations = list(first_in_interval.values())
    sent, arrivals, phases = defaultdict(int), defaultdict(float), defaultdict(float)
    for row in messages:
        sent[row["source"]] += row["bytes"]
        arrivals[row["target"]] += row["arrived"] or 0.0
    for row in spans:
        phases[row["phase"]] += row["end"] - row["start"]
    if run.algorithm.is_timing_only:
        phases |= {row["name"]: row["value"] for row in read_rows(run_dir.table_path("notes")) if row["name"] in STEP}
    return {
        "messages": [len(messages)],
        "bytes": [sent[node] for node in sorted(sent)],
        "arrival_times": [float(f"{arrivals[node]:.12g}") for node in sorted(arrivals)],
        "phase_times": [float(f"{phases[phase]:.12g}") for phase in sorted(phases) if phases[phase]],
        "evaluation_times": [float(f"{row['time']:.12g}") for row in evaluations],
        "losses": [float(f"{row['loss']:.7g}") for row in evaluations],
        "accuracies": [round(row["accuracy"], 4) for row in evaluations if (row["accuracy"] or 0) > 0][-1:],
    }


def compare_outputs(name: str, old: Output, new: Output) -> list[str]:
    """Describe each quantity that differs by more than its tolerance."""
    simulated = build_run(name).engine == "sim"
    size = SENSITIVE_RTOL if any(pattern in name for pattern in SENSITIVE_SIZES) else 0
    loss = SENSITIVE_RTOL if any(pattern in name for pattern in SENSITIVE_LOSSES) else LOSS_RTOL
    time = (max(size, SIM_TIME_RTOL), 0) if simulated else (VIRTUAL_TIME_RTOL, 1e-4)
    tolerances = {"messages": (0, 0), "bytes": (size, 0), "losses": (loss, 0), "accuracies": (0, 0.02)}

    def is_close(key: str) -> bool:
        relative, absolute = tolerances.get(key, time)
        return len(old[key]) == len(new[key]) and all(
            math.isclose(a, b, rel_tol=relative, abs_tol=absolute) for a, b in zip(old[key], new[key], strict=True)
        )

    return [f"{key}: {old[key]} -> {new[key]}" for key in old if not is_close(key)]


def list_case_components(name: str) -> list[str]:
    return list_components(build_run(name))


def collect_revisions(name: str) -> dict[str, int]:
    """Return the revisions above 1 of a case's components, so that defining a component changes no reference."""
    return {key: get_revision(key) for key in list_case_components(name) if get_revision(key) > 1}


def find_unversioned_change(name: str, reference: Mapping[str, Any], output: Output) -> str:
    """Return an error message if the output has changed although no component of the case was incremented."""
    differences = compare_outputs(name, reference["output"], output)
    incremented = any(
        revision > reference["revisions"].get(key, 1) for key, revision in collect_revisions(name).items()
    )
    if incremented or not differences:
        return ""
    return "\n  ".join([
        f"{name}: results changed without a new revision", *differences,
        f"If this is intended, increment one of {', '.join(list_case_components(name))}",
        f"in testbed/record/revisions.py, then run: {UPDATE_COMMAND}",
    ])  # fmt: skip
