"""The folder of a run: its files, and whether the run is finished.

    results/<experiment>/<label>/seed=<n>/
        spec.yaml          the frozen run
        env.json           versions, kernel, machine, component revisions, and digests of user code
        algorithm.py, data.py, model.py    copies of the user's own code, if the run used any
        fidelity.json      the network as measured before training
        profile.json       where wall-clock time was spent
        progress.json      latest progress, as shown by `testbed watch`
        metrics.parquet    time, node, version, samples, loss, accuracy, worst, distance
        by_worker.parquet  time, node, worker, loss, accuracy: the same models on each worker's own distribution
        spans.parquet      node, phase, peer, start, end, bytes
        messages.parquet   source, target, tag, version, bytes, sent, arrived
        links.parquet      time, port, bytes, packets, drops, queue, utilisation
        connections.parquet  node, peer, bytes, again, segments: totals that TCP sent in the whole run
        changes.parquet    time, port, rate, delay, queue, loss, jitter, discipline: changes of links
        classes.parquet    node, label, samples: the training data that each worker holds
        notes.parquet      time, node, name, peer, value: values that an algorithm recorded
        DONE | FAILED      marks the end of the run; FAILED holds the reason

`testbed.record.superseded` describes how a finished run is replaced.

Times in all tables are virtual seconds since training began.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.atomic_write import write_whole
from testbed.errors import UserError
from testbed.record.json_file import read_json
from testbed.record.legacy import translate_digest
from testbed.record.provenance.collect import Provenance, recorded_provenance, serialise_provenance
from testbed.record.provenance.input_files import drop_outputs, stamp_inputs
from testbed.record.provenance.project_code import reading_digest
from testbed.record.provenance.user_code import own_files
from testbed.record.revisions import FLOW_MODEL, PARSER
from testbed.record.stored_spec import KeptSpec, fingerprint
from testbed.record.superseded import is_rerun, supersede
from testbed.record.tables import TABLES
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import write_spec_yaml


class InUse(UserError):
    """Another command is running this experiment."""


class NoResultsFolder(UserError):
    """The results folder cannot be written."""


@contextmanager
def experiment_lock(folder: Path) -> Iterator[None]:
    """Lock an experiment's folder while the body runs, so that two commands do not clear each other's runs.

    InUse if another process holds the lock, which ends with its process. NoResultsFolder if the folder cannot be
    created or written.
    """
    try:
        folder.mkdir(parents=True, exist_ok=True)
        lock = (folder / ".lock").open("a")
    except OSError as error:
        raise NoResultsFolder(f"{folder}: {error.strerror}; use another --results folder") from None
    with lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise InUse(
                f"{folder} is in use by another command; wait for it, or use another --results folder"
            ) from None
        yield


def run_folders(folder: Path, reruns: bool = False) -> Iterator[Path]:
    """The folder of every run at or below `folder`, in the order of their paths, without hidden ones.

    With `reruns`, the replacements of finished runs are included.
    Runs may go on meanwhile: `os.walk` passes over folders that vanish, where `Path.rglob` raises on Python 3.11.
    """
    for place, folders, _ in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        if re.fullmatch(r"seed=-?\d+", Path(place).name) or (reruns and is_rerun(Path(place))):
            folders.clear()  # a run's own records
            yield Path(place)


def spec_and_environment(run: RunSpec, environment: dict[str, Any]) -> dict[str, bytes]:
    """`spec.yaml` and `env.json` of a run, by file name."""
    spec = write_spec_yaml(run)
    made_with = json.dumps({**environment, "spec": fingerprint(spec, run)}, indent=1)
    return {"spec.yaml": spec.encode(), "env.json": f"{made_with}\n".encode()}


def _is_truncated(table: Path) -> bool:
    """Return whether a Parquet file lacks its last 8 bytes: the footer's length and the magic number."""
    with table.open("rb") as file:
        size = file.seek(0, os.SEEK_END)
        file.seek(max(0, size - 8))
        tail = file.read()
    return tail[4:] != b"PAR1" or int.from_bytes(tail[:4], "little") > size - 12


@dataclass(frozen=True)
class RunFolder:
    """The folder of one run."""

    path: Path

    @classmethod
    def of(cls, results: Path, run: RunSpec) -> RunFolder:
        """The folder of `run` below `results`."""
        return cls(results / run.experiment / run.algorithm.label / f"seed={run.seed}")

    @property
    def done(self) -> bool:
        return (self.path / "DONE").exists()

    @property
    def intact(self) -> bool:
        """Whether the run is done and its files are complete."""
        return self.done and not self.find_damage()

    def find_damage(self) -> str:
        """Describe the first truncated table or missing file; empty if there is none. Only `metrics` is required."""
        for table in map(self.table, TABLES):
            with suppress(FileNotFoundError):
                if _is_truncated(table):
                    return f"{table} is damaged: the file is truncated"
        required = self.table("metrics"), self.path / "spec.yaml"
        return next((f"{file} is missing" for file in required if not file.exists()), "")

    @property
    def outcome(self) -> str:
        """Why the run failed; empty if it is done."""
        if self.done:
            return ""
        return self.failure or f"{self.path} cannot be written; free some space on that disk"

    @property
    def failure(self) -> str | None:
        """Why the run failed, or None."""
        marker = self.path / "FAILED"
        return marker.read_text() if marker.exists() else None

    def table(self, name: str) -> Path:
        """The Parquet file of table `name`."""
        return self.path / f"{name}.parquet"

    @property
    def records(self) -> Path:
        """Folder of the JSONL files that nodes write while the run is going."""
        return self.path / "records"

    @property
    def spec(self) -> KeptSpec:
        """The stored spec, for comparison with other runs."""
        parser = translate_digest(PARSER, self._environment("reading"))
        return KeptSpec(self.path / "spec.yaml", self._environment("spec"), parser)

    def same_spec(self, run: RunSpec) -> bool:
        """Whether these results come from the same run spec; True if there are none."""
        return not self.spec.differences_from(run)

    def provenance(self, run: RunSpec) -> Provenance:
        """Code and versions that made these results. `run` has the same spec."""
        return recorded_provenance(self.path, run)

    @property
    def ended(self) -> float:
        """End of the run in seconds since 1970, by its last report, as copying may change the files' times."""
        try:
            return float(json.loads((self.path / "progress.json").read_text())["written"])
        except (OSError, ValueError, KeyError, TypeError):
            return (self.path / "DONE").stat().st_mtime if self.done else 0.0

    def flow_model(self) -> str:
        """Return the revision of the flow model; empty if not recorded."""
        return translate_digest(FLOW_MODEL, self._environment("flow_model"))

    def _environment(self, key: str) -> str:
        return str(read_json(self.path / "env.json").get(key, ""))

    def clear(self) -> None:
        """Free the folder's path. A finished run is kept as superseded; an unfinished one is deleted."""
        if self.done:
            supersede(self.path)
        elif self.path.exists():
            shutil.rmtree(self.path)

    def begin(self, run: RunSpec, environment: dict[str, Any]) -> None:
        """Clear the folder, and write the files that describe the new run."""
        made_with = {**environment, **serialise_provenance(run, environment), "reading": reading_digest()}
        if stamps := stamp_inputs(run):
            made_with["input_stamps"] = stamps
        files = spec_and_environment(run, made_with)
        files |= {kept: file.read_bytes() for kept, file in own_files(run).items()}
        self.clear()
        self.records.mkdir(parents=True)
        for kept, content in files.items():
            (self.path / kept).write_bytes(content)

    def finish(self) -> None:
        """Mark the run as done."""
        if "input_stamps" in (environment := read_json(self.path / "env.json")):
            write_whole(self.path / "env.json", json.dumps(drop_outputs(environment), indent=1) + "\n")
        (self.path / "DONE").write_text("")

    def fail(self, reason: str) -> None:
        """Mark the run as failed. On a full disk this is impossible, and the run counts as unfinished."""
        with suppress(OSError):
            write_whole(self.path / "FAILED", reason.rstrip() + "\n")

    def drop_lines(self) -> None:
        """Remove the JSONL files once they are converted to tables."""
        shutil.rmtree(self.records)
