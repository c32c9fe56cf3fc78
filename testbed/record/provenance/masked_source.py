"""Masking of the credentials that source code spells out, in any language. Lines keep their numbers."""

import re
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from testbed.usercode.credentials import KNOWN_TOKEN, MASK, is_secret_setting, mask_text

MAX_MASKED_BYTES = 20_000_000
"""Size up to which a file that a run wrote is searched for credentials."""
_STRING = r"""[rRbBuUfF]{0,2}(?:"{3}.*?"{3}|'{3}.*?'{3}|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')"""
_NAME = r"(?<![\w-])(?P<name>[\w-]{1,64})"
_VALUE = rf"(?P<value>{_STRING}(?:[ \t]*{_STRING})*|\(\s*(?:{_STRING}\s*)+\))"
_NAMED_LITERALS = [
    re.compile(pattern, re.DOTALL)
    for pattern in (
        # KEY = "x", key: str = "x", key="x", {"key": "x"} and environ["KEY"] = "x"
        rf"""{_NAME}["']?\]?[ \t]*(?::[ \t]*[\w\[\]| .]{{1,40}}=|[:!=]?=|:|<-)[ \t]*{_VALUE}""",
        rf"""(?:get|getenv|setdefault|putenv|setenv)\(\s*["']{_NAME}["'],\s*(?:default=)?{_VALUE}""",
        rf"""(?:get|getenv)\(["']{_NAME}["']\)\s+or\s+{_VALUE}""",
        rf"""["'](?P<name>--[\w-]+)["'],\s*(?!["']-){_VALUE}""",
        rf"""["'](?P<name>--[\w-]+)["'],[^()]{{0,200}}?\bdefault\s*=\s*{_VALUE}""",
        rf"""\b(?P<name>login)\(\s*{_VALUE}""",
        rf"""\b(?P<name>auth)\s*=\s*\(\s*{_STRING},\s*{_VALUE}""",
    )
]
_PASSWORD_ARGUMENTS = ("login", "auth")
_SHELL_WORDS = re.compile(
    r"(?<![\w-])(?P<name>--[\w-]+(?=[ =])|[A-Z][A-Z0-9_]*(?==))[ =]"
    r"""(?P<value>["']?[^\s"'$`;&|<>(){}\\-][^\s"'`;&|<>()\\]*)"""
)
_VARIABLE_NAME = re.compile(r"[A-Z]+(_[A-Z]+)+")
_URL_PASSWORD = re.compile(r"""(://[^/\s:@"']*:)[^/\s"'{$][^/\s"']*(?=@)|(https?://)[^/\s:@?#"'{$]+(?=@)""")
_URL_PARAMETER = re.compile(r"""[?&](?P<name>[\w-]+)=(?P<value>[^\s&#"']+)""")


def read_masked_source(file: Path) -> bytes:
    """Return a source file without its credentials. One that has none is unchanged."""
    text = file.read_bytes().decode("latin-1")  # it preserves any bytes
    return mask_literals(text, has_commands=file.suffix != ".py").encode("latin-1")


def list_source_credentials(file: Path) -> set[str]:
    """Return the string literals of a source file that hold a credential."""
    text = file.read_bytes().decode(errors="replace")
    masked = set(re.findall(_STRING, mask_literals(text), re.DOTALL))
    literals = set(re.findall(_STRING, text, re.DOTALL)) - masked
    values = {literal.lstrip("rRbBuUfF").strip("\"'") for literal in literals}
    return {value for value in values if "\n" not in value} | {match[0] for match in KNOWN_TOKEN.finditer(text)}


def mask_files(files: Iterable[Path], values: Collection[str]) -> None:
    """Mask values in those of some files that are small texts, such as a program's copy of its options."""
    for file in files if values else ():
        with suppress(OSError, UnicodeDecodeError):
            if file.is_symlink() or file.stat().st_size > MAX_MASKED_BYTES:
                continue
            text = file.read_bytes().decode()
            if "\0" not in text and (masked := mask_text(text, values)) != text:
                file.write_bytes(masked.encode())


def mask_literals(text: str, *, has_commands: bool = False) -> str:
    """Mask the credentials in code, or in a traceback that quotes it. With `has_commands`, they need no quotes."""
    text = KNOWN_TOKEN.sub(MASK, text)
    text = _URL_PASSWORD.sub(lambda match: (match[1] or match[2]) + MASK, text)
    text = _URL_PARAMETER.sub(_mask_word, text)
    for pattern in _NAMED_LITERALS:
        text = pattern.sub(_mask_literal, text)
    return _SHELL_WORDS.sub(_mask_word if has_commands else _mask_option, text)


def _mask_literal(match: re.Match[str]) -> str:
    name = "password" if match["name"] in _PASSWORD_ARGUMENTS and "(" in match[0] else match["name"]
    parts = re.findall(_STRING, match["value"], re.DOTALL)
    value = "".join(part.lstrip("rRbBuUfF").strip("\"'") for part in parts)
    is_computed = match["value"].startswith("f") and "{" in value
    if is_computed or MASK in value or _VARIABLE_NAME.fullmatch(value) or not is_secret_setting(name, value):
        return match[0]
    line_breaks = "\n" * match["value"].count("\n")
    return _replace_value(match, f'("{MASK}"{line_breaks})' if line_breaks else f'"{MASK}"')


def _mask_word(match: re.Match[str]) -> str:
    value = match["value"].lstrip("\"'")
    if MASK in value or not is_secret_setting(match["name"], value):
        return match[0]
    return _replace_value(match, match["value"].removesuffix(value) + MASK)


def _mask_option(match: re.Match[str]) -> str:
    """Mask an option of a command in a string. In prose, as in "pass --token to log in", a plain word follows it."""
    is_option = match["name"].startswith("--") and not match["value"].rstrip(".,").isalpha()
    return _mask_word(match) if is_option else match[0]


def _replace_value(match: re.Match[str], text: str) -> str:
    return match[0][: match.start("value") - match.start()] + text
