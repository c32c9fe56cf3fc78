"""Dataset names that refer to tables: `PATH:LABEL`, optionally followed by `?OPTIONS`.

Caches, stored specs and remote workers identify a dataset by its name, so the name includes all reading options.
"""

import json
import re
from dataclasses import asdict, dataclass, field
from pathlib import PurePosixPath
from typing import Literal
from urllib.parse import parse_qsl, quote, unquote, urlencode

SECONDARY_SUFFIXES = (".txt", ".xlsx")
"""Suffixes that count in a directory only if it has no other tables, since notes and codebooks have them too."""
TABLE_SUFFIXES = (".csv", ".csv.gz", ".tsv", ".tsv.gz", ".parquet", ".pq", *SECONDARY_SUFFIXES)
PARTITION = re.compile("([^=]+)=(.*)")
"""The name of a directory of a partitioned dataset, with a column and its value."""
SITE_SWEEP_HINT = 'To compare sets of sites on one test set, keep all files, and sweep "network.workers" in a matrix'
type SplitBy = str | Literal[False] | dict[str, str | Literal[True]]


@dataclass(frozen=True)
class TableReference:
    """Tabular dataset and its reading options. Other paths are relative to the directory of `path`."""

    path: str
    """File or glob pattern."""
    labels: list[str]
    """Names of the label columns, or one pattern of the files that hold the labels."""
    sites: dict[str, str] = field(default_factory=dict)
    """File for each site or worker, which replaces the files that match `path`."""
    test: float | str = 0.2
    """Fraction of each file that is held out, or the file or glob pattern of the test set."""
    features: list[str] = field(default_factory=list)
    drop: list[str] = field(default_factory=list)
    one_hot: list[str] = field(default_factory=list)
    group: str = ""
    missing: str = ""
    task: str = ""
    split_by: SplitBy = ""
    """Column, such as the patient, whose rows are all in the training set or all in the test set.

    `{"time": COLUMN}` holds out the latest rows, and `{"time": True}` the last ones. False holds out single rows. If
    it is empty, the files decide.
    """
    missing_values: list[str] = field(default_factory=list)
    """Cells that stand for a missing value, besides the usual ones."""
    expects_classes: bool = False
    """Whether the experiment shows that whole numbers in the label are classes."""
    idle: list[str] = field(default_factory=list)
    """Sites whose test rows count, but whose other rows are omitted, because they have no worker."""

    @property
    def unit_column(self) -> str:
        """The column whose values `split_by` holds out, if any."""
        return self.split_by if isinstance(self.split_by, str) else ""

    @property
    def time_column(self) -> str:
        """The column by which `split_by` orders the rows, if any."""
        time = self.split_by["time"] if isinstance(self.split_by, dict) else ""
        return time if isinstance(time, str) else ""

    @property
    def label_files(self) -> str:
        """Pattern of the files that hold the labels, or an empty string if they are columns."""
        is_pattern = len(self.labels) == 1 and self.labels[0].lower().endswith(TABLE_SUFFIXES)
        return self.labels[0] if is_pattern else ""

    def _format_options(self) -> dict[str, str]:
        defaults = asdict(TableReference(self.path, self.labels))
        return {key: json.dumps(value) for key, value in asdict(self).items() if value != defaults[key]}

    def format_mapping(self) -> str:
        """Format the reference as an experiment file has it, such as "{files: a.csv, label: crop}"."""
        keys = {"files": self.path, "label": ", ".join(self.labels), **self._format_options()}
        return "{" + ", ".join(f"{key}: {value}" for key, value in keys.items()) + "}"

    def __str__(self) -> str:
        options = self._format_options()
        labels = ",".join(quote(label, safe="") for label in self.labels)
        name = f"{self.path}:{labels}"
        return name if is_table(name) and not options else f"{name}?{urlencode(options)}"

    def list_files(self) -> list[str]:
        """Name the files or patterns that hold the data, such as "data/*.csv", without the directories above them."""
        parts = PurePosixPath(self.path).parts
        start = len(parts) - 1
        for index, part in enumerate(parts):
            if "*" in part:  # a pattern says little without its directory
                start = max(0, index - 1)
                break
        files = list(self.sites.values()) or [str(PurePosixPath(*parts[start:]))]
        if isinstance(self.test, str):
            files.append(self.test)
        if self.label_files:
            files.append(self.label_files)
        return files

    @classmethod
    def parse(cls, name: str) -> TableReference:
        """Invert `str`."""
        path, _, rest = name.rpartition(":")
        labels, _, query = rest.partition("?")
        options = {key: json.loads(value) for key, value in parse_qsl(query)}
        return cls(path, [unquote(label) for label in labels.split(",")], **options)


def is_table(name: str) -> bool:
    """Return whether a dataset name refers to tables. `FILE.txt:characters` is a text."""
    return name.rpartition(":")[0].lower().endswith(TABLE_SUFFIXES) and not name.endswith(".txt:characters")


def strip_options(name: str) -> str:
    """Return a dataset name for people: a table has only its files and its label, and other names are unchanged."""
    if not is_table(name):
        return name
    path, _, rest = name.rpartition(":")
    return f"{path}:{unquote(rest.partition('?')[0])}"
