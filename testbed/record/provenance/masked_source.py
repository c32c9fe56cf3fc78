"""Masking of the credentials that source code spells out, in any language. Lines keep their numbers."""

import re
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path

from testbed.usercode.credentials import (
    KNOWN_TOKEN,
    MASK,
    find_passwords,
    is_reference,
    is_secret_setting,
    mask_passwords,
    mask_text,
)

MAX_MASKED_BYTES = 20_000_000
"""Size up to which a file that a run wrote is searched for credentials."""
_STRING = r"""[rRbBuUfF]{0,2}(?:"{3}.*?"{3}|'{3}.*?'{3}|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')"""
_NAME = r"(?<![\w-])(?P<name>[\w-]{1,64})"
_VALUE = rf"(?P<value>{_STRING}(?:[ \t]*{_STRING})*|\(\s*(?:{_STRING}\s*)+\))"
_USER = rf"(?:{_STRING}|[\w.]+(?:[(\[][^()\[\]]*[)\]])?)"
_NAMED_LITERALS = [
    re.compile(pattern, re.DOTALL)
    for pattern in (
        # KEY = "x", key: str = "x", key="x", {"key": "x"} and environ["KEY"] = "x"
        rf"""{_NAME}["']?\]?[ \t]*(?::[ \t]*[\w\[\]| .]{{1,40}}=|[:!=]?=|:|<-)[ \t]*{_VALUE}""",
        rf"""(?:get|getenv|setdefault|putenv|setenv)\(\s*["']{_NAME}["'],\s*(?:default=)?{_VALUE}""",
        rf"""(?:get|getenv)\(["']{_NAME}["']\)\s+or\s+{_VALUE}""",
        rf"""["'](?P<name>--[\w-]+)["'],\s*(?!["']-){_VALUE}""",
        rf"""["'](?P<name>--[\w-]+)["'],[^()]{{0,200}}?\bdefault\s*=\s*{_VALUE}""",
        # login("x"), login("me", "x") and HTTPBasicAuth("me", "x")
        rf"""\b(?P<name>login|\w*(?:Basic|Digest|Proxy|Ntlm)Auth)\(\s*(?:{_USER},\s*)?{_VALUE}""",
        # AUTH = ("me", "x"), basic_auth=["me", "x"] and {"credentials": ("me", "x")}
        rf"""(?<![A-Za-z])(?P<name>(?i:auth|login|creds|credentials))["']?\]?(?::[\w\[\], ]{{1,40}}=|\s*[=:])\s*"""
        rf"""[(\[]\s*{_USER},\s*{_VALUE}(?=,?\s*[)\]])""",
    )
]
_LOGIN_NAME = re.compile(r"login|\w*auth|creds", re.IGNORECASE)
_TEXT = re.compile(rf"{_STRING}|#[^\n]*|://[^\s\"']+", re.DOTALL)
"""A literal, a comment or a URL in a message. Elsewhere in Python, `password=x` is an argument."""
_F_STRING = re.compile("r?f", re.IGNORECASE)
_CURL_PASSWORD = re.compile(
    r"""\bcurl\b.{0,200}? (?:-u|--user)[ =]["']?[^\s:"']+:"""
    r"""(?P<value>\$\w+(?=[;)&|`$])|[^\s"'{\\][^\s"'\\]*)"""  # the shell ends a variable at an operator
)
_SHELL_WORDS = re.compile(
    r"(?<![\w-])(?P<name>--[\w-]+(?=[ =])|[A-Z][A-Z0-9_]*(?==))[ =]"
    r"""(?P<value>(?:'\$|["']?[^\s"'$`;&|<>(){}\\-])[^\s"'`;&|<>()\\]*)"""
)
_VARIABLE_NAME = re.compile(r"[A-Z]+(_[A-Z]+)+")
_URL_PASSWORD = re.compile(r"""://[^/\s:@"']*:(?P<value>[^/\s"'{][^/\s"']*)(?=@)""")
_URL_TOKEN = re.compile(r"""https?://(?P<value>[^/\s:@?#"'{$]+)(?=@)""")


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
    values |= {value[start:end].strip("\\\"'{}") for value in values for start, end in find_passwords(value)}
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
    for pattern in (_URL_PASSWORD, _URL_TOKEN, _CURL_PASSWORD):
        text = pattern.sub(_mask_login, text)
    for pattern in _NAMED_LITERALS:
        text = pattern.sub(_mask_literal, text)
    if has_commands:
        return mask_passwords(_SHELL_WORDS.sub(_mask_word, text))
    text = _SHELL_WORDS.sub(_mask_option, text)
    return _TEXT.sub(lambda match: mask_passwords(match[0], is_formatted=bool(_F_STRING.match(match[0]))), text)


def _mask_login(match: re.Match[str]) -> str:
    value = match["value"]
    is_computed = value.startswith(("${", "$(")) or is_reference(value, match.string)
    return match[0] if is_computed else _replace_value(match, MASK)


def _mask_literal(match: re.Match[str]) -> str:
    name = "password" if _LOGIN_NAME.fullmatch(match["name"]) and "(" in match[0] else match["name"]
    parts = re.findall(_STRING, match["value"], re.DOTALL)
    value = "".join(part.lstrip("rRbBuUfF").strip("\"'") for part in parts)
    is_computed = (match["value"].startswith("f") and "{" in value) or is_reference(value, match.string)
    rest = mask_passwords(value) if len(parts) == 1 else value  # a later pass masks just the password in one literal
    if is_computed or MASK in value or _VARIABLE_NAME.fullmatch(value) or not is_secret_setting(name, rest):
        return match[0]
    line_breaks = "\n" * match["value"].count("\n")
    quote = parts[0][-1]  # the literal may be inside another one, which has the other kind of quotes
    literal = quote + MASK + quote
    return _replace_value(match, f"({literal}{line_breaks})" if line_breaks else literal)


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
