"""References to user code in experiment files: `./custom.py:function` or `package.module:function`.

`testbed.usercode` loads them. Guests import this module, so heavy imports are deferred.
"""

import os
import re
from collections.abc import Iterable
from pathlib import Path

from testbed.spec.table_reference import TABLE_SUFFIXES, is_table
from testbed.usercode.reference import USER_FILE_SUFFIXES
lazy from testbed.spec.parsing.diagnostics import format_unknown, quote
lazy from testbed.spec.run import Workload

LORA_HINT = 'start from "testbed new experiment tune.yaml --template lora"'
_HUB_NAME = re.compile(r"\w[\w.-]*/\w[\w.-]*|[\w.-]*(bert|gpt|t5|bart|llama|minilm|mpnet|qwen|electra)[\w.-]*", re.I)
"""OWNER/MODEL, or a well-known family of models without its owner."""


def is_user_code(name: str) -> bool:
    """Return whether a dataset or model name refers to custom code rather than a built-in."""
    return ":" in name


def may_normalise(workload: Workload) -> bool:
    """Return whether the data decides on normalisation. The user's own model or weights may expect raw units."""
    is_own_model = is_user_code(workload.model) or bool(workload.checkpoint)
    return workload.normalise is None and is_user_code(workload.data) and not is_own_model


def is_pretrained_name(name: str, base_dir: Path) -> bool:
    """Return whether an unknown model looks like a name on the Hugging Face Hub, or is the folder of such a model."""
    if os.path.isfile(base_dir / os.path.expanduser(name) / "config.json"):
        return True
    return bool(_HUB_NAME.fullmatch(name)) and not name.endswith((".py", ".pt", ".pth"))


def format_unknown_name(name: str, kind: str, choices: Iterable[str]) -> str:
    """Format an error for an unknown name, with a hint if it looks like a reference to custom code."""
    if name.endswith(".py"):
        return f"{quote(name)} is not {kind}; add the function name, e.g. {name}:function."
    if name.endswith(".txt"):
        table = f"For a table, name its label column: {{files: {name}, label: COLUMN}}"
        return f"{quote(name)} is not {kind}; to load a text file as a dataset, use {name}:characters. {table}."
    if name.lower().endswith(TABLE_SUFFIXES):
        return f"{quote(name)} is not {kind}; to load a table, name its label column: {{files: {name}, label: COLUMN}}."
    if "/" in name or name.startswith("."):
        return f"{quote(name)} is not {kind}; specify a file and a function, e.g. ./custom.py:function."
    return format_unknown(name, kind, choices)


def resolve_reference(name: str, base_dir: Path) -> str:
    """Resolve the file of a reference against `base_dir`. Module references are returned unchanged."""
    source, _, function = name.rpartition(":")
    is_file = source.endswith(USER_FILE_SUFFIXES) or is_table(name)
    return f"{(base_dir / source).resolve()}:{function}" if is_file else name
