"""Reading of stored files without the credentials that earlier versions wrote into them."""

import html
import json
import re
import shutil
from contextlib import suppress
from itertools import starmap
from pathlib import Path

from testbed.errors import UserError
from testbed.record.json_file import read_json
from testbed.record.provenance import invocation
from testbed.record.provenance.masked_source import read_masked_source
from testbed.spec.hidden_values import list_hidden_values, mask_hidden_values
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from testbed.usercode.credentials import MASK, is_secret_setting, mask_text
from testbed.usercode.file_kinds import is_source_code

_SPEC = "spec.yaml"
_SETTING = re.compile(r"^ {4,}([\w-]+):\s+(?:- )?(.+)$", re.MULTILINE)
"""A line of a spec that may be a hyperparameter."""
_SPEC_PATTERNS = (_SPEC, f"*/seed=*/{_SPEC}", f"*=*/*/seed=*/{_SPEC}")
"""Locations of the specs, from the directory of a run, an experiment and a sweep."""


def mask_file(path: Path) -> str | None:
    """Return a text file of a run or an experiment with its credentials masked, or None if the runs store none."""
    if is_source_code(path):
        return read_masked_source(path).decode(errors="replace")
    runs = _read_exposed_runs(path.parent)
    if not runs:
        return None
    if path.name == _SPEC:
        return write_spec_yaml(mask_hidden_values(runs[0]))
    if path.name == invocation.FILE:
        return json.dumps(read_json(path) | {"repeat": invocation.read_command(path.parent)}, indent=1)
    text = path.read_text(encoding="utf-8", errors="replace")
    values = {value for run in runs for value in list_hidden_values(run)}
    if path.suffix != ".html":
        return mask_text(text, values)
    escaped = {html.escape(value, quote=False).replace("'", "&#39;").replace('"', "&#34;") for value in values}
    return mask_text(text, values | escaped, html.escape(MASK))


def read_masked(path: Path) -> str:
    """Return a text file of a run or an experiment, with any credentials masked."""
    return mask_file(path) or path.read_text(encoding="utf-8")


def copy_masked(path: Path, directory: Path) -> Path:
    """Copy a spec or a figure into a directory, without credentials, and return the copy."""
    copy = directory / path.name
    if path.name == _SPEC:
        copy.write_text(read_masked(path), encoding="utf-8")
    else:
        shutil.copy(path, copy)
    return copy


def has_credentials(directory: Path) -> bool:
    """Return whether the runs of an experiment store a credential."""
    return bool(_read_exposed_runs(directory))


def _read_exposed_runs(directory: Path) -> list[RunSpec]:
    """Return the stored specs that hold a credential."""
    runs = []
    for pattern in _SPEC_PATTERNS:
        for file in directory.glob(pattern):
            with suppress(OSError, ValueError, KeyError, UserError):  # damaged runs are reported when they are loaded
                text = file.read_text(encoding="utf-8")
                if "- run: " in text or any(starmap(is_secret_setting, _SETTING.findall(text))):  # parsing is slow
                    runs.append(read_spec_yaml(text))
    return [run for run in runs if list_hidden_values(run)]
