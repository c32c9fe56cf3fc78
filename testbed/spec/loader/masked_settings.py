"""Masking of credentials in settings as the user wrote them: in a matrix, after `--set` or in a Python call."""

import ast
import json
import re
import shlex
from collections.abc import Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Any

from testbed.errors import UserError
from testbed.spec.hidden_values import mask_assignments
from testbed.usercode.credentials import MASK, is_credential, is_secret_setting
lazy from testbed.spec.parsing.yaml_loader import parse_yaml

HIDDEN_LABEL = "hidden-"
"""Start of the label of a credential on an axis of a matrix. Its position follows."""
_ITEM = re.compile(r"'([^']*)': \[?'([^']*)'")
_ENV_PATH = re.compile(r"\.env(\[\d+\])?(\.(?P<names>.+))?$")


def mask_settings(value: Any, path: str = "") -> Any:
    """Mask the credentials in the value at a dotted path of an experiment file."""
    if isinstance(value, dict):
        return {key: mask_settings(item, f"{path}.{key}") for key, item in value.items()}
    if isinstance(value, list):
        return [mask_settings(item, path) for item in value]
    if "algorithms" in path and "programs" not in path:
        name = path.rpartition(".")[2]
        return MASK if isinstance(value, str) and is_secret_setting(name, value) else value
    if value is None or "programs" not in path:
        return value
    if match := _ENV_PATH.search(path):
        names = match["names"].split(".") if match["names"] else []  # a variable, and the labels of an axis
        if any(is_credential(name, str(value)) for name in names):
            return MASK
        name, _, text = str(value).partition("=")
        if is_credential(name, text):
            return f"{name}={MASK}"
    return mask_assignments(value) if isinstance(value, str) else value


def is_credential_label(axis: str, label: str) -> bool:
    """Return whether a label may be a credential, given only the name of its axis. Variables are in upper case."""
    if label.startswith(HIDDEN_LABEL):
        return False
    name = axis.rpartition(".")[2]
    is_secret = is_credential if name.isupper() else is_secret_setting
    return is_secret(name, label) or mask_assignments(label) != label


def mask_override(setting: str) -> str:
    """Mask the credentials in the `PATH=VALUE` of a `--set` option."""
    path, _, text = setting.partition("=")
    if "programs" not in setting and "algorithms" not in setting:
        return setting
    try:
        value = parse_yaml(text, "--set").value
    except UserError:
        return f"{path}={MASK}"
    masked = mask_settings(value, path.strip())
    if masked == value:
        return setting
    return f"{path}={MASK if masked == MASK else json.dumps(masked)}"


def mask_arguments(arguments: Sequence[str]) -> list[str]:
    """Mask the credentials in the arguments of `testbed run`."""
    masked = []
    for option, word in pairwise(["", *arguments]):
        axis, _, label = word.partition("=")
        if option == "--set":
            masked.append(mask_override(word))
        elif option == "--only" and is_credential_label(axis, label):
            masked.append(f"{axis}={MASK}")
        else:
            masked.append(word)
    return masked


def mask_command(command: str) -> str:
    """Mask the credentials in a `testbed run` command or a `testbed.run` call."""
    with suppress(ValueError, SyntaxError, RecursionError):  # not a command that the testbed wrote
        if command.startswith("testbed.run("):
            return _mask_call(command)
        words = shlex.split(command)
        masked = mask_arguments(words)
        if masked != words:
            return shlex.join(masked)
    return command


def _mask_call(command: str) -> str:
    """Mask each section separately, as the others need not be literals: a number may be `inf`."""
    match ast.parse(command, mode="eval").body:
        case ast.Call(args=[ast.Dict(keys, values)]):
            masked_command = command
            for key, node in zip(keys, values, strict=True):
                if isinstance(key, ast.Constant) and key.value in ("programs", "algorithms", "matrix"):
                    source = str(ast.get_source_segment(command, node))
                    masked_command = masked_command.replace(source, _mask_section(str(key.value), source))
            return masked_command
    return command


def _mask_section(key: str, source: str) -> str:
    try:
        return repr(mask_settings(ast.literal_eval(source), key))
    except ValueError:
        has_secret = any(is_secret_setting(name, text) for name, text in _ITEM.findall(source))
        return repr(MASK) if has_secret or "programs" in key + source else source
