"""YAML with the line number of every key and value.

YAML 1.2: `no` and `on` are strings, `010` is ten. Keys are strings, whatever they look like. Only plain values
come out (dict, list, str, int, float, bool, None); a tag for anything else is a fault. Tabs count as spaces, except in
indentation, where their width is undefined.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar

from pydantic import ValidationError
from yaml import MappingNode, MarkedYAMLError, Node, ScalarNode, SequenceNode, YAMLError

from testbed.spec.parsing.diagnostics import Fault, Place, SpecError, faults_of, nearest, refuse_if_any
from testbed.spec.parsing.encoding import read_text
from testbed.spec.parsing.yaml_nodes import compose

T = TypeVar("T")

_LARGEST = 4_000_000
"""bytes of a file; a file of results named by mistake should not fill the memory."""
_MOST_VALUES = 500_000
"""values of a document with its aliases expanded; a few nested ones can stand for billions."""
_TOO_MANY = f"has more than {_MOST_VALUES:,} values, counting those of aliases each time; write fewer."
_TABS = re.compile(r"(?<=\S)[ \t]*\t[ \t]*")
"""Tabs that are not indentation, and spaces around them."""
_UNDECODED = {0xDC00 + byte: 0xF700 + byte for byte in range(0x80, 0x100)}
"""Maps the lone surrogates that `read_text` leaves of undecodable bytes to private-use characters.

YAML allows these, so that they do no harm in comments.
"""
_UNDECODED_CHARACTER = re.compile("[\uf780-\uf7ff]")
_NOT_ALLOWED = re.compile("[^\t\n\r -~\x85\xa0-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")
_LONGEST_QUOTE = 200
"""characters of a line that a message repeats."""
_TAGS = {"map", "seq", "str", "int", "float", "bool", "null", "timestamp"}


@dataclass(frozen=True)
class Document:
    """A file's content, with the line of every key and value, counted from 1."""

    file: str
    value: Any
    keys: dict[Place, int] = field(default_factory=dict)
    """The line of each mapping key."""
    values: dict[Place, int] = field(default_factory=dict)
    """The first line of each value."""
    faults: tuple[Fault, ...] = ()
    """Faults in YAML that can still be read: duplicate keys, unknown tags."""

    def line(self, place: Place) -> int:
        """The line that a message about `place` should name; for a missing place, that of its nearest parent.

        For a mapping, a list or an empty value this is the line of its key, for any other value its own.
        """
        while place and place not in self.values:
            place = place[:-1]
        value = self.value
        for part in place:
            value = value[part]
        line = self.values.get(place, 1)
        return self.keys.get(place, line) if value is None or isinstance(value, (dict, list)) else line


def read(path: Path) -> Document:
    """Read a YAML file; SpecError if that is not possible."""
    try:
        if path.is_dir():
            raise _refused(path, None, "is a folder; name a YAML file in it.")
        if not path.exists():
            files = {file.stem: file for file in sorted(path.parent.glob("*.y*ml"))}
            meant = nearest(path.stem, files)
            remedy = f'did you mean "{files[meant]}"?' if meant else "check the path."
            raise _refused(path, None, f"there is no such file; {remedy}")
        if not path.is_file():
            raise _refused(path, None, "is not a regular file; name a YAML file.")
        if path.stat().st_size > _LARGEST:
            what = f"is larger than {_LARGEST // 1_000_000} MB"
            raise _refused(path, None, f"{what}; name another file, or move its tables to CSV files.")
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise _refused(path, None, f"cannot be read: {reason}.") from None
    try:
        text = read_text(path)
    except SpecError as error:  # its remedies are about tables
        what = error.faults[0].message.partition(";")[0].removesuffix(".")
        raise _refused(path, None, f"{what}; name a YAML file, which is plain text in UTF-8.") from None
    return parse(text.translate(_UNDECODED), str(path))


def parse(text: str, file: str) -> Document:
    """Parse YAML text; SpecError if it is not YAML. `file` is its name in messages."""
    text = _TABS.sub(lambda gap: " " * len(gap[0]), text)
    if odd := _NOT_ALLOWED.search(text):
        line = text.count("\n", 0, odd.start()) + 1
        raise _refused(file, line, f"character {odd[0]!r} is not allowed; remove it.")
    try:
        node = compose(text)
        builder = _Builder(file)
        value = None if node is None else builder.build(node, ())
    except RecursionError:
        raise _refused(file, None, "is nested too deeply; use fewer levels.") from None
    except MarkedYAMLError as error:
        raise _syntax(text, file, error) from None
    except (YAMLError, ValueError) as error:
        raise _refused(file, None, f"is not YAML: {error}.") from None
    return Document(file, value, builder.keys, builder.values, tuple(builder.faults))


def validated(document: Document, make: Callable[[], T]) -> T:
    """Return `make()`; SpecError lists everything that is wrong with the document, the YAML's own faults first."""
    faults = list(document.faults)
    try:
        result = make()
    except ValidationError as error:
        refuse_if_any([*faults, *faults_of(error, document.file, document.line)], document.file)
        raise
    refuse_if_any(faults, document.file)
    return result


def _refused(file: Path | str, line: int | None, message: str) -> SpecError:
    return SpecError([Fault(str(file), line, (), message)])


def _syntax(text: str, file: str, error: MarkedYAMLError) -> SpecError:
    if "nesting" in str(error.problem):
        return _refused(file, None, "is nested too deeply; use fewer levels.")
    mark = error.problem_mark or error.context_mark
    lines = text.splitlines() or [""]
    if mark and mark.line >= len(lines) and error.context_mark:
        mark = error.context_mark  # an unclosed quote or bracket says more than the end of the file
    line = min(mark.line + 1 if mark else 1, len(lines))
    content = lines[line - 1]
    indent = content[: len(content) - len(content.lstrip())]
    if "\t" in indent or "\\t" in str(error.problem):
        return _refused(file, line, "tabs are not allowed in indentation; use spaces.")
    problem = " ".join(str(error.problem or error.context).split())
    if "mapping values are not allowed" in problem:
        problem += " (a second colon, or an indentation that differs from the line above)"
    opened = error.context_mark
    if "flow" in str(error.context) and opened and opened.line + 1 < line:
        problem += f" (the bracket of line {opened.line + 1} is still open)"
    return _refused(file, line, f"is not YAML: {problem}. The line reads: {_shortened(content)}")


def _shortened(line: str) -> str:
    line = line.strip()
    return line if len(line) <= _LONGEST_QUOTE else f"{line[:_LONGEST_QUOTE]}..."


class _Builder:
    """Converts nodes to plain values and records their lines."""

    def __init__(self, file: str) -> None:
        self.file = file
        self.keys: dict[Place, int] = {}
        self.values: dict[Place, int] = {}
        self.faults: list[Fault] = []
        self._open: set[int] = set()

    def build(self, node: Node, place: Place) -> Any:
        self.values[place] = node.start_mark.line + 1
        if len(self.values) > _MOST_VALUES:
            raise _refused(self.file, self.values[place], _TOO_MANY)
        if id(node) in self._open:
            raise _refused(self.file, self.values[place], "an alias contains itself; write the values out.")
        if str(node.tag).removeprefix("tag:yaml.org,2002:") not in _TAGS:
            self._fault(self.values[place], place, f"tag {node.tag} is not supported; remove it.")
        self._open.add(id(node))
        try:
            if isinstance(node, MappingNode):
                return self._mapping(node, place)
            if isinstance(node, SequenceNode):
                return [self.build(item, (*place, number)) for number, item in enumerate(node.value)]
            return self._scalar(node, place)
        finally:
            self._open.discard(id(node))

    def _mapping(self, node: MappingNode, place: Place) -> dict[str, Any]:
        result: dict[str, Any] = {}
        last: Node | None = None
        for key_node, value_node in node.value:
            line = key_node.start_mark.line + 1
            if not isinstance(key_node, ScalarNode):
                self._fault(line, place, "a list or mapping cannot be a key; write a name.")
                continue
            key = str(key_node.value)
            if last is not None and _is_after_decimal_comma(last, key_node, value_node):
                name, decimal = next(reversed(result)), f"{last.value}.{key}"
                readings = _readings(str(last.value), key)
                self._fault(line, (*place, name), f"a comma ends a value in braces; write {readings}.")
                result[name] = float(decimal) if re.fullmatch(r"[-+]?\d+\.\d+", decimal) else decimal
                continue
            if str(key_node.tag).endswith(":merge"):
                self._fault(line, place, 'merging with "<<" is not supported; write the values out, or use an alias.')
                continue
            self._refuse_undecoded(key, line)
            if key in result:
                first = self.keys[(*place, key)]
                self._fault(line, (*place, key), f"duplicate key, first defined on line {first}; keep one.")
                continue
            self.keys[(*place, key)] = line
            result[key] = self.build(value_node, (*place, key))
            last = value_node
        return result

    def _scalar(self, node: Node, place: Place) -> Any:
        text, tag = str(node.value), str(node.tag).rpartition(":")[2]
        self._refuse_undecoded(text, self.values[place])
        if tag == "null":
            return None
        if tag == "bool" and text.lower() in ("true", "false"):
            return text.lower() == "true"
        try:
            if tag == "int":
                return _whole(text)
            if tag == "float":
                return float(text.replace("_", "").lower().replace(".inf", "inf").replace(".nan", "nan"))
        except ValueError:
            self._fault(self.values[place], place, f"{text[:60]} is not a valid number; correct it.")
        return text

    def _refuse_undecoded(self, text: str, line: int) -> None:
        if match := _UNDECODED_CHARACTER.search(text):
            raise _refused(self.file, line, f"byte {ord(match[0]) - 0xF700:#04x} is not UTF-8; save the file as UTF-8.")

    def _fault(self, line: int, place: Place, message: str) -> None:
        self.faults.append(Fault(self.file, line, place, message))


def _readings(before: str, after: str) -> str:
    """What a number with a comma may mean: "0.5 s", or with three digits after it "3600 s or 3.6 s"."""
    thousands = re.match(r"\d{3}(?!\d)", after)
    if thousands is None or not int(before):
        return f"{before}.{after}"
    unit = after[thousands.end() :]
    return f"{before}{after} or {f'{before}.{thousands[0]}'.rstrip('0').rstrip('.')}{unit}"


def _is_after_decimal_comma(last: Node, key: Node, value: Node) -> bool:
    """Whether a key without a value is what follows the comma of a number: the "1" of {lr: 0,1}."""
    if value.value != "" or not re.fullmatch(r"[-+]?\d+", str(last.value)) or not re.match(r"\d", str(key.value)):
        return False
    end, start = last.end_mark, key.start_mark
    return bool(end.line == start.line and end.column + 1 == start.column)


def _whole(text: str) -> int:
    digits = text.replace("_", "")
    return int(digits, 0) if digits.lstrip("+-")[:2].lower() in ("0x", "0o", "0b") else int(digits, 10)
