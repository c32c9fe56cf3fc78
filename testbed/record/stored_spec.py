"""Comparison of a stored `spec.yaml` with a requested run."""

import hashlib
import json
import re
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path

from testbed.paths import path_exists
from testbed.record.longer_horizon import extend_horizon
from testbed.record.provenance.inert_settings import adopt_inert_settings
from testbed.record.spec_diff import diff_site_names, find_changes
from testbed.spec.hidden_values import hash_hidden_values
from testbed.spec.horizon import ADAPTIVE, Horizon
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from testbed.system.atomic_write import write_atomically

_HORIZON = re.compile(r"^horizon:\n(?:  .*\n)+", re.MULTILINE)
_parse_spec = lru_cache(maxsize=1024)(read_spec_yaml)
"""Cached parser. Parsing takes about 0.1 s, and a command may read a spec several times."""


def hash_spec(text: str, run: RunSpec) -> str:
    """Return a digest that matches a stored spec to a run without parsing it."""
    settings = json.dumps(serialise(hash_hidden_values(run)))
    return hashlib.sha256(f"{text}{settings}".encode()).hexdigest()


@dataclass(frozen=True)
class StoredSpec:
    """A run's `spec.yaml` file, which may not exist."""

    path: Path
    fingerprint: str
    """Result of `hash_spec` when the file was written; empty if not recorded."""

    def read(self) -> RunSpec | None:
        """Return the stored spec, or None if it is missing or unreadable."""
        try:
            return _parse_spec(self.path.read_text())
        except OSError, ValueError, KeyError, SpecError:
            return None

    def find_conflicts(self, run: RunSpec) -> list[str]:
        """Format the settings that conflict with `run`, e.g. ["workload.lr: 0.1 -> 0.05"].

        A missing spec has no conflicts. Keys added since the spec was written take their defaults. The locations of
        user files are ignored; their contents are part of the provenance.
        """
        try:
            stored = extend_horizon(self._load(run), self.path.parent, run.horizon.time)
            changes = find_changes(adopt_inert_settings(stored, run, self.path.parent), run)
        except SpecError, UnicodeDecodeError, KeyError:  # KeyError: unknown engine or metric
            return ["spec.yaml is corrupt or incompatible"]
        return [str(change) for change in changes]

    def find_minor_changes(self, run: RunSpec) -> list[str]:
        """Format the differences that only make the run stale, which are those of site names."""
        try:
            return diff_site_names(self._load(run), run)
        except SpecError, UnicodeDecodeError:
            return []

    def has_other_exports(self, run: RunSpec) -> bool:
        """Return whether an edit has changed the files that a Mininet script exports to its controller."""
        current = run.network.controller
        if current is None or current.exports is None:
            return False
        stored = self._load(run).network.controller
        return bool(stored and stored.exports and stored.exports.differs_from(current.exports))

    def has_target(self, horizon: Horizon) -> bool:
        """Return whether `update_target` would leave the file unchanged."""
        return self._retarget(horizon) is None

    def update_target(self, horizon: Horizon) -> None:
        """Set the stored target to `horizon.target`, unless the run used `until_target`."""
        if (text := self._retarget(horizon)) is not None:
            write_atomically(self.path, text)

    def update_script(self, run: RunSpec) -> None:
        """Store the current caveats of a Mininet script that still gives the stored network."""
        if run.network.script is None or self.find_conflicts(run):
            return
        stored = self._load(run)
        script = stored.network.script
        if script is None or script.version != run.network.script.version:  # the run keeps the record of its importer
            return
        if script != run.network.script and stored.network.sites == run.network.sites:
            network = replace(stored.network, script=run.network.script)
            write_atomically(self.path, write_spec_yaml(replace(stored, network=network)))

    def update_inert_settings(self, run: RunSpec) -> None:
        """Store the settings of `run` that would not have changed this one, so that it can join new runs."""
        stored = self._load(run)
        adopted = adopt_inert_settings(stored, run, self.path.parent)
        if adopted != stored:
            write_atomically(self.path, write_spec_yaml(adopted))

    def _retarget(self, horizon: Horizon) -> str | None:
        """Return the file's text with the new target, or None if it is unchanged."""
        text = self.path.read_text()
        if (section := _HORIZON.search(text)) is None or "  until_target: true\n" in section[0]:
            return None
        line = f"  target: {horizon.target!r}\n" if horizon.has_target else ""
        updated = re.sub(r"  target: .*\n", "", section[0])
        updated = re.sub(r"  metric: .*", f"{line}  metric: {horizon.metric}", updated)
        if horizon.sustain != 1 or "  sustain: " in updated:  # older specs lack this key
            line = f"  sustain: {horizon.sustain}\n"
            updated = re.sub(r"  sustain: .*\n", line, updated) if "  sustain: " in updated else updated + line
        if updated != section[0] and f"  evaluation: {ADAPTIVE}\n" in updated:
            sampled_for = _parse_spec(text).horizon.retarget(horizon.metric, horizon.target).sampled_for
            updated = re.sub(r"  sampled_for: .*\n", "", updated)
            if sampled_for:
                updated = updated.replace("  evaluation: ", f"  sampled_for: {sampled_for}\n  evaluation: ")
        return None if updated == section[0] else text.replace(section[0], updated)

    def _load(self, run: RunSpec) -> RunSpec:
        """Return the stored spec, or `run` itself if the file is missing or its fingerprint matches."""
        text = self.path.read_text() if path_exists(self.path) else ""
        return run if not text or self.fingerprint == hash_spec(text, run) else _parse_spec(text)
