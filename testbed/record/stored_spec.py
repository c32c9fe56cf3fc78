"""The spec stored with a run's results, compared with the run that an experiment file asks for."""

from __future__ import annotations

import hashlib
import json
import re
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path

from testbed.atomic_write import write_whole
from testbed.record.provenance.project_code import reading_digest
from testbed.record.spec_diff import differences, from_data_file, site_name_differences
from testbed.spec.horizon import Horizon
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import to_plain
from testbed.spec.spec_yaml import read_spec_yaml

_HORIZON = re.compile(r"^horizon:\n(?:  .*\n)+", re.MULTILINE)
_read = lru_cache(maxsize=1024)(read_spec_yaml)
"""Cached, as parsing takes a tenth of a second and a command may ask more than once."""


def fingerprint(text: str, run: RunSpec) -> str:
    """Digest by which a stored text is recognised as a run's spec without parsing it."""
    return hashlib.sha256(f"{text}{json.dumps(to_plain(run))}".encode()).hexdigest()


@dataclass(frozen=True)
class KeptSpec:
    """The file `spec.yaml` of a run, which may be missing."""

    path: Path
    fingerprint: str
    """`fingerprint` at the time of writing; empty if not recorded."""
    reading: str
    """`reading_digest` of the version that wrote it."""

    def differences_from(self, run: RunSpec) -> list[str]:
        """List the settings that make it a different run, like ["workload.lr: 0.1 -> 0.05"]; empty if there is no spec.

        The folder of the user's own files is ignored; their content is compared as part of the provenance. A key that
        was added after the spec was written counts with its default.
        """
        try:
            changed = self._differences(run)
        except (SpecError, UnicodeDecodeError):
            return ["spec.yaml is damaged, or of another version"]
        return [item for item in changed if not (from_data_file(item) and self.reading != reading_digest())]

    def naming_differences(self, run: RunSpec) -> list[str]:
        """List differences that do not make it a different run: names of sites, and values from data files."""
        try:
            return [
                *filter(from_data_file, self._differences(run)),
                *site_name_differences(self._read_unless_same(run) or run, run),
            ]
        except (SpecError, UnicodeDecodeError):
            return []

    def aims_at(self, asked: Horizon) -> bool:
        """Whether the stored target is the one asked for now, or the run was to end there."""
        return self._retargeted(asked) is None

    def update_target(self, asked: Horizon) -> None:
        """Replace the stored target by the one asked for now, unless the run was to end at its target.

        OSError if the file cannot be written.
        """
        if (text := self._retargeted(asked)) is not None:
            write_whole(self.path, text)

    def _retargeted(self, asked: Horizon) -> str | None:
        """Return the file with another target; None if that changes nothing. Only the horizon's lines are parsed."""
        text = self.path.read_text()
        if (section := _HORIZON.search(text)) is None or "  until_target: true\n" in section[0]:
            return None
        updated = re.sub(r"  target: .*", f"  target: {asked.target!r}", section[0])
        updated = re.sub(r"  metric: .*", f"  metric: {asked.metric}", updated)
        if asked.sustain != 1 or "  sustain: " in updated:  # specs of earlier versions do not have the key
            updated = re.sub(r"  sustain: .*\n", "", updated) + f"  sustain: {asked.sustain}\n"
        return None if updated == section[0] else text.replace(section[0], updated)

    def _differences(self, run: RunSpec) -> list[str]:
        stored = self._read_unless_same(run)
        return [] if stored is None else differences(stored, run)

    def _read_unless_same(self, run: RunSpec) -> RunSpec | None:
        """Return the stored spec; None if it is missing or identical to `run`."""
        text = self.path.read_text() if self.path.exists() else ""
        return None if not text or self.fingerprint == fingerprint(text, run) else _read(text)
