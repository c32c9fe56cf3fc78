"""The globals of exported code whose values stay out of its source. Guests import this module.

The source holds a digest of each. The value reaches other processes in an environment variable named after the digest.
"""

import ast
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from testbed.usercode.credentials import are_different, hash_value, is_credential, mask_text

PREFIX = "TESTBED_GLOBAL_"
MAX_BYTES = 64_000
"""Maximum size of a value. Linux limits an environment variable to twice this."""
EXPRESSION_NAMES = {"os": os, "environ": os.environ, "getenv": os.getenv}
"""The names, besides built-in types, that the expression of a global can use."""
PRIVATE_VALUES: set[str] = set()
"""Further texts to mask: the credentials among the hyperparameters of this process's runs."""
_CALL = re.compile(rb"^\S+ = restore_global(\(.*\))$", re.MULTILINE)


def hide_global(value: Any, context: str) -> str:
    """Make a literal available to this process and its children, and return the digest for `restore_global`."""
    digest = hash_value(repr(value), context)
    os.environ[_name_variable(digest)] = repr(value)
    return digest


def restore_global(name: str, digest: str, expression: str = "") -> Any:
    """Return the value of a global that came from the environment. Code exported from a notebook calls this.

    The exported file holds only the value's `digest`. A later command evaluates the `expression` that defined it.

    Raises:
        LookupError: If the value is not available.
    """
    variable = _name_variable(digest)
    if variable not in os.environ and expression:
        with suppress(LookupError, ValueError, TypeError, AttributeError):  # the variable is unset or invalid
            literal = repr(eval(expression, dict(EXPRESSION_NAMES)))
            if not are_different(digest, literal):
                os.environ[variable] = literal
    if variable not in os.environ:
        hint = f"give {expression} its earlier value" if expression else "run the experiment from Python"
        raise LookupError(f"{name} came from the environment, so its value was not saved; {hint}")
    return parse_literal(os.environ[variable])


def parse_literal(text: str) -> Any:
    """Like `ast.literal_eval`, but also accept frozendicts."""

    def evaluate(node: ast.expr | None) -> Any:
        match node:
            case ast.Call(ast.Name("frozendict"), arguments, []):
                return frozendict(*map(evaluate, arguments))
            case ast.Dict(keys, values):
                return dict(zip(map(evaluate, keys), map(evaluate, values), strict=True))
            case ast.List(items):
                return list(map(evaluate, items))
            case ast.Tuple(items):
                return tuple(map(evaluate, items))
        return ast.literal_eval(node or "")

    return evaluate(ast.parse(text, mode="eval").body)


def _name_variable(digest: str) -> str:
    return PREFIX + digest.rpartition(":")[2]


def get_hidden_globals() -> dict[str, str]:
    """Return the variables that a process needs if it does not inherit this one's environment."""
    return {name: value for name, value in os.environ.items() if name.startswith(PREFIX)}


def select_hidden_globals(source: bytes) -> dict[str, str]:
    """Return the variables that one source file needs."""
    for arguments in _CALL.findall(source):
        with suppress(LookupError, ValueError, SyntaxError, TypeError):  # reported when the file is imported
            restore_global(*ast.literal_eval(arguments.decode()))
    variables = get_hidden_globals()
    return {name: variables[name] for name in variables if name.removeprefix(PREFIX).encode() in source}


def iter_texts(value: Any) -> Iterator[str]:
    """Yield the strings and bytes in a literal, except the keys of dicts."""
    if isinstance(value, (str, bytes)):
        yield os.fsdecode(value)
    elif isinstance(value, (dict, frozendict)):
        yield from iter_texts(list(value.values()))
    elif isinstance(value, (list, tuple, set)):
        for item in value:
            yield from iter_texts(item)


def mask_environment(text: str) -> str:
    """Mask the values of `list_private_values` in a message from user code."""
    return mask_text(text, list_private_values())


def list_private_values() -> list[str]:
    """Return the texts in the hidden globals, and the credentials in this process's environment."""
    values = list(PRIVATE_VALUES)
    for name, value in os.environ.items():
        if name.startswith(PREFIX):
            values += iter_texts(parse_literal(value))
        elif is_credential(name, value):
            values.append(value)
    return values
