"""The corrections of the testbed that a stored run predates."""

import re
from contextlib import suppress
from operator import itemgetter
from pathlib import Path

from testbed.record.json_file import read_json
from testbed.record.provenance.collect import format_key, read_provenance
from testbed.record.revisions import FEATURES, FLOW_CONGESTION, get_revision
from testbed.record.tables import read_rows
from testbed.spec.run import RunSpec

_LASTING_SELECTIONS = range(1852, 1967)
"""The versions in which a worker followed a selection until its next model."""
_EARLIER_CONGESTION = range(637, 1965)
"""The versions with revisions, but without `FLOW_CONGESTION`."""
_SELECTS = re.compile(rb"\b(select_clients|start_round|ClientPool|choose)\(")


def list_corrections(run: RunSpec, run_dir: Path) -> list[str]:
    """Name the parts of the testbed that a run used, and that have been corrected since."""
    stored = read_provenance(run_dir, run)
    corrected = [
        key for key, revision in stored.items() if revision.isdigit() and 0 < int(revision) < get_revision(key)
    ]
    names = [format_key(key) for key in corrected]
    if _may_have_lagged(run, run_dir):
        names.append("the learning rate schedule")
    if _has_earlier_congestion(run, run_dir):
        names.append("the flow model's TCP")
    return names


def _may_have_lagged(run: RunSpec, run_dir: Path) -> bool:
    """Return whether a custom worker may have kept the schedule's pace of an earlier selection of clients."""
    if not (run.algorithm.is_custom and run.workload.has_lr_schedule):
        return False
    if _read_version(run_dir) not in _LASTING_SELECTIONS:
        return False
    code = b""
    for copy in (run_dir / "algorithm.py", *run_dir.glob("sources/algorithm/**/*.py")):
        with suppress(OSError):
            code += copy.read_bytes()
    return b"def worker(" in code and bool(_SELECTS.search(code)) and not _only_answers_models(run, run_dir)


def _only_answers_models(run: RunSpec, run_dir: Path) -> bool:
    """Return whether workers received nothing but models, and sent at most one update after each."""
    try:
        messages = read_rows(run_dir / "messages.parquet")
    except OSError, ValueError:
        return False
    min_size = max((message["bytes"] for message in messages), default=0) / 2
    unanswered = dict.fromkeys(run.network.workers, 0)
    for message in sorted(messages, key=itemgetter("sent")):
        has_model = message["bytes"] >= min_size
        if message["target"] in unanswered:
            if not has_model:
                return False
            unanswered[message["target"]] += 1
        elif has_model and message["source"] in unanswered:
            if not unanswered[message["source"]]:
                return False
            unanswered[message["source"]] -= 1
    return True


def _has_earlier_congestion(run: RunSpec, run_dir: Path) -> bool:
    """Return whether a run used the flow model's earlier TCP, on a network where that matters little."""
    if not FEATURES["engine.sim.flows"](run) or not run.sim.slow_start:
        return False
    if run.tcp.congestion == "bbr" or run.algorithm.is_control:
        return False
    return _read_version(run_dir) in _EARLIER_CONGESTION and not FEATURES[FLOW_CONGESTION](run)


def _read_version(run_dir: Path) -> int:
    """Return the last number of the version that produced a run, or 0 if it is unknown."""
    match = re.match(r"0\.2\.(\d+)", str(read_json(run_dir / "env.json").get("testbed")))
    return int(match[1]) if match else 0
