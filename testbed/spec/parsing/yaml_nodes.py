"""Parse YAML text into nodes, which know their lines, with libyaml.

It takes linear time, and refuses more than a thousand levels. What is a number, a boolean or empty is decided as in
YAML 1.2, while libyaml by itself follows 1.1.
"""

from __future__ import annotations

import re

from yaml import Node
from yaml.cyaml import CParser
from yaml.resolver import BaseResolver

_PLAIN = {
    "null": ("~|null|Null|NULL|", "~nN"),
    "bool": ("true|True|TRUE|false|False|FALSE", "tTfF"),
    "int": ("[-+]?(0b[01_]+|0o[0-7_]+|0x[0-9a-fA-F_]+|[0-9_]+)", "-+0123456789"),
    "float": (
        r"[-+]?([0-9][0-9_]*\.[0-9_]*([eE][-+]?[0-9]+)?|[0-9][0-9_]*[eE][-+]?[0-9]+|\.[0-9_]+([eE][-+][0-9]+)?)"
        r"|[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)",
        "-+0123456789.",
    ),
    "merge": ("<<", "<"),
}
"""How scalars without quotes are written that are not strings, by tag, and the characters that they begin with."""


class _Composer(CParser, BaseResolver):  # type: ignore[misc]
    def __init__(self, text: str) -> None:
        CParser.__init__(self, text)
        BaseResolver.__init__(self)


for _tag, (_written, _first) in _PLAIN.items():
    _characters = [*_first, ""] if _tag == "null" else list(_first)
    _Composer.add_implicit_resolver(f"tag:yaml.org,2002:{_tag}", re.compile(rf"(?:{_written})\Z"), _characters)


def compose(text: str) -> Node | None:
    """Return the root of the only document in `text`, None if there is none; YAMLError if the text is not YAML."""
    return _Composer(text).get_single_node()
