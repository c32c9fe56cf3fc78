"""Names that a reader of a paper understands, in place of file names and import paths."""

import re
from collections.abc import Sequence

from testbed.spec.table_reference import is_table

_SUFFIXES = "py|ya?ml|json|toml|csv|tsv|parquet|pq|np[yz]|pth?|ckpt|safetensors|txt|log|md|sh|gml|graphml"
_FILE = re.compile(
    rf"(?<![\w.~*/-])(?:[\w.~*-]*/)*(?P<stem>[\w*][\w.*-]*?)\.(?P<suffix>{_SUFFIXES})(?:\.gz)?\b"
    r"(?::(?P<member>\w+(?:\.\w+)*)(?:\?[\w%=&+.-]*[\w%])?)?"
)
"""A file or a pattern, with any member of a module or label column of a table."""
_IMPORT_PATH = re.compile(r"\b[A-Za-z_]\w*(?:\.\w+)+:(?P<member>[A-Za-z_]\w*)")
_MODULE = re.compile(r"^[A-Za-z_]\w*:(?=[A-Za-z_]\w*$)")
"""The module of a value that is an import path. Within a sentence, a name such as "ours:v2" would also match."""


def strip_paths(text: str) -> str:
    """Reduce the files and import paths in a text to bare names: "data/oslo.csv" to "oslo", "net.py:Net" to "Net"."""
    return _IMPORT_PATH.sub(r"\g<member>", _FILE.sub(_name_file, text))


def _name_file(match: re.Match[str]) -> str:
    if match["suffix"] == "py" and match["member"]:
        return match["member"]
    if "*" in match["stem"]:
        return "the data"
    return match["stem"]


def name_values(values: Sequence[str]) -> list[str]:
    """Apply `strip_paths` to the values of a matrix axis, but keep as much of each path as tells them apart."""
    names = [_MODULE.sub("", strip_paths(value)) for value in values]
    if len(set(names)) == len(set(values)):
        return names
    parts = [re.split(r"[/:.]+", value.lstrip("./")) for value in values]
    shared = set(parts[0]).intersection(*parts)
    distinct = [" ".join(part for part in own if part not in shared) for own in parts]
    return [text or name for text, name in zip(distinct, names, strict=True)]


def name_model(model: str) -> str:
    """Name a built-in model, a class or a library's function. The name of a user's function says nothing."""
    source, _, member = model.rpartition(":")
    if source.endswith(".py") and not member[:1].isupper():
        return "a custom model"
    return strip_paths(member)


def name_dataset(data: str) -> str:
    """Name a built-in dataset, or the kind of any other."""
    if is_table(data):
        return "tabular data"
    if ":" in data or "/" in data or _FILE.search(data):
        return "custom data"
    return data


def name_function(reference: str) -> str:
    """Name a built-in loss, or the function that a reference ends with."""
    return reference.rpartition(":")[2]
