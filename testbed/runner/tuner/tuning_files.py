"""The files that record tuning. A command replaces the records of its own entries, and keeps those of the others."""

import csv
import io
import json
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from testbed.record.annotations.learning_rates import RATES_FILE, SPACES_KEY, TRIALS_FILE, TUNING_FILE
from testbed.record.annotations.search_edges import EDGES_KEY
from testbed.record.json_file import read_json
from testbed.system.atomic_write import write_atomically

COLUMNS = (
    "experiment", "algorithm", "settings", "time", "time_limit", "score", "diverged", "selected", "directory",
    "tail_score", "repeat_seed", "repeat_time", "repeat_tail_score", "repeat_directory",
)  # fmt: skip
"""Columns of the table of trials."""


@dataclass
class TuningRecords:
    """The contents of the files. Mappings are keyed by the name of the configuration."""

    rates: dict[str, dict[str, Any]] = field(default_factory=dict)
    settings: dict[str, dict[str, Any]] = field(default_factory=dict)
    trials: list[dict[str, Any]] = field(default_factory=list)

    def add_stored(self, root: Path, is_kept: Callable[[str, str], bool]) -> None:
        """Add the stored records for whose configuration and label `is_kept` holds. Corrupt ones are dropped."""
        with suppress(OSError, ValueError, KeyError, csv.Error):
            rows = csv.DictReader(io.StringIO((root / TRIALS_FILE).read_text(encoding="utf-8")))
            self.trials[:0] = [row for row in rows if is_kept(row["experiment"], row["algorithm"])]
        stored_settings = read_json(root / TUNING_FILE)
        for name, rates in read_json(root / RATES_FILE).items():
            with suppress(AttributeError, KeyError, TypeError):
                kept = {label: rate for label, rate in rates.items() if is_kept(name, label)}
                if kept:
                    self.rates[name] = kept | self.rates.get(name, {})
                    self._add_settings(name, stored_settings[name], kept)

    def _add_settings(self, name: str, stored: dict[str, Any], labels: Collection[str]) -> None:
        edges = [edge for edge in stored.pop(EDGES_KEY, []) if edge["label"] in labels]
        spaces = {label: space for label, space in stored.pop(SPACES_KEY, {}).items() if label in labels}
        settings = self.settings.setdefault(name, stored)
        settings[SPACES_KEY] = spaces | settings.get(SPACES_KEY, {})
        if edges:
            settings[EDGES_KEY] = edges + settings.get(EDGES_KEY, [])

    def write(self, root: Path) -> None:
        """Write the files, or remove them if nothing is tuned any longer."""
        if not self.rates:
            if (root / RATES_FILE).exists():  # otherwise, a file with one of the other names is the user's
                for name in (TRIALS_FILE, TUNING_FILE, RATES_FILE):
                    (root / name).unlink(missing_ok=True)
            return
        table = io.StringIO()
        writer = csv.DictWriter(table, COLUMNS, lineterminator="\n", extrasaction="ignore")
        writer.writeheader()
        writer.writerows(self.trials)
        write_atomically(root / RATES_FILE, json.dumps(self.rates, indent=1) + "\n")
        write_atomically(root / TUNING_FILE, json.dumps(self.settings, indent=1) + "\n")
        write_atomically(root / TRIALS_FILE, table.getvalue())
