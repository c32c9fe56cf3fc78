"""Recognition of credentials, and the placeholders and salted digests that stand for them. Guests import this."""

import hashlib
import json
import re
from collections.abc import Iterable
from functools import lru_cache

MASK = "<hidden>"
"""What messages, logs and reports show instead of a value."""
MIN_MASKED_LENGTH = 6
"""Length below which a value is left in free text, where it would match by chance."""
_DIGEST = re.compile(r"hidden:(?P<salt>[0-9a-f]{16}):[0-9a-f]{32}")
_ITERATIONS = 100_000
"""Iterations of PBKDF2, which slow down guessing. Stored digests depend on this number."""

_PASSWORD = re.compile(r"PASSWORD|PASSWD|PASSPHRASE|PASSCODE|SECRET|CREDENTIAL|(API|ACCESS|PRIVATE|AUTH)_?KEY")
_AMBIGUOUS = re.compile(
    r"TOKEN_|[A-Z]_PWD_|_(API|ACCESS)_TOKENS_"
    r"|_(KEYS?|PASS|PW|PAT|O?AUTH|AUTHORI[SZ]ATION|BEARER|CREDS?|COOKIES?|JWT|DSN|WEBHOOK|CONNECTION_STRING)_"
)
"""Words that also occur in the names of ordinary settings."""
_ORDINARY = re.compile(
    r"_(PAD|BOS|EOS|UNK|SEP|CLS|MASK|STOP|MAX|MIN|NUM|PER)_TOKEN_"
    r"|_(SORT|LABEL|TARGET|INPUT|TEXT|IMAGE|METRIC|GROUP|PARTITION|CACHE|PUBLIC)_KEYS?_"
    r"|_(FORWARD|BACKWARD)_PASS_"
)
_ATTRIBUTE = re.compile(
    r"_(FILE|PATH|DIR|SOCK|NAME|TYPE|MODE|METHOD|COLUMN|LENGTH|SIZE|COUNT|LIMIT|BUDGET|SHARING|SHARES|SCHEME)_$"
)
"""Endings of names that describe a credential, but do not hold it."""
_SWITCH = re.compile(r"|[01]|true|false|yes|no|on|off|none", re.IGNORECASE)
_QUANTITY = re.compile(r"\d{1,4}(\.\d+)?(e-?\d)?")
_URL_WITH_CREDENTIAL = re.compile(r"://[^/\s:@]*:[^/\s@]+@|https?://[^/\s@?#]+@", re.IGNORECASE)
"""A URL with a password, or an HTTP URL with a user name, in whose place many services expect a token."""
KNOWN_TOKEN = re.compile(
    r"\b(hf_[A-Za-z0-9]{30,}|sk-(?=[\w-]*\d)[\w-]{30,}|gh[pousr]_[A-Za-z0-9]{30,}|github_pat_\w{30,}|glpat-[\w-]{20,}"
    r"|AKIA[A-Z0-9]{16}|xox[abp]-[\w-]{20,})|(?<=Bearer )(?=[\w.~+/=-]*\d)[\w.~+/=-]{12,}"
)
"""Tokens that their form gives away, whatever their name."""
_ALWAYS_SECRET = re.compile(r"TOKEN|BEARER|JWT|PWD", re.IGNORECASE)
_PLAIN_WORDS = re.compile(r"\$?[A-Z]?[a-z]{0,15}\d{0,2}([_./ ][a-z]{0,15}\d{0,2})*")
"""A word, a column's name or a path, as in `key="val_loss"`."""
_PLACEHOLDER = re.compile(r"""<[^<>]*>|\[\w*\]|\{[^{}]*\}|%\w|\W*|["']?( ?\+ .*|\+.*\+["']?|, .*)""")
"""A tokeniser's special token, or text that stands for a value from elsewhere, such as `" + password + "`."""
_REFERENCE = re.compile(
    r"""\$(
        \{\w+\} | \w{1,3}
        | [A-Z\d]*(_[A-Z\d_]*|KEY|TOKEN)    # the usual name of an environment variable
        | [A-Z]*(PASS(WORD|WD|PHRASE|CODE)?|PWD?|SECRET|CREDS?|AUTH)\d? | HOME | USER | OPTARG | REPLY | RANDOM
        | (db)?(password|passwd|pass|secret) | [a-z]*token | [a-z_]+_(password|passwd|pass|pwd?|token|key)
    )""",
    re.VERBOSE,
)
"""A variable in a shell script or a template. Other text after a `$` may be a password."""
_FIELD = re.compile(
    r"""(?:(?P<in_list>(?<=;))|(?<![^\s,"'])|(?<=\\n))
    (?P<name>[\w.]{0,40}(?:password|passwd|pwd|passphrase|secret|token|(?:account|access|api)_?key)|pass)
    (?P<equals>[ ]*=(?!=)[ ]*)
    (?P<value>
        '(?:[^'\\\n]|\\.)*' | \\?"[^"\n]*" | \{(?:[^}\n]|\}\})*\}     # quoted as in libpq, ADO.NET or ODBC
        | [^;="'\n$<]+(?=;)                                         # a semicolon ends it, so it may have spaces
        | (?(in_list)[^;="'\n<]+(?=;)|(?!))                         # between two semicolons, it may also have a `$`
        | (?:[^\s;"'\\]|\\[^\sn"']|(?<!=)["'](?=\w))+
    )""",
    re.IGNORECASE | re.VERBOSE,
)
"""A field of a connection string, as in `host=db password=abc` or `SERVER=db;PWD=abc`."""
_ADDRESS_FIELD = re.compile(
    r"\b(host|server|source|endpoint|dsn|dbname|database|user|username|uid|user id) *= *(\w+ )*[^;\s]*[^,;\s][ ;]",
    re.IGNORECASE,
)
"""A field that shows a text to be a connection string. In code, a comma would follow it."""
_EXPRESSION = re.compile(r"""[()\[\]`]|^["']|,$""")
"""What shows a value to be code, unless its line has an address."""
_SETTING_FIELD = re.compile(r"(?!.*(api|access|auth|client))[\w.]*(token|secret)", re.IGNORECASE)
"""A name that an ordinary option may have, as in `class_token=learned`."""
_QUERY_PARAMETER = re.compile(r"""[?&](?P<name>[\w-]+)=(?P<value>[^\s&#"'\\]+)""")
_LOGIN = re.compile(r"""(?:jdbc:oracle:\w+:\w+/|\b\w{1,64}:(?=\S{1,128}@(?:tcp|unix)\())(?P<value>[^\s"']+)@""")
"""The start of Oracle's and of Go's MySQL addresses, which are not URLs."""
_TEMPLATE = re.compile(r"\{+([A-Za-z_.]*|\d)(![rs])?([\[(:}].*)?|%(\(\w+\))?[rs]|\$[{(].*|:[a-z_]+|<[^<>]*>")
"""A place for a value from elsewhere, in a format string, a shell script or an SQL query."""
_BRACED_PASSWORD = re.compile(r"\{(?!(db)?(password|passwd|secret)\})[a-z]{6,}\}", re.IGNORECASE)
"""ODBC's quotes around a word, unless that is the name of a variable for a password."""


def is_credential(name: str, value: str) -> bool:
    """Return whether a variable's name suggests a credential, or its value is an address that includes one."""
    return bool(_URL_WITH_CREDENTIAL.search(value) or find_passwords(value)) or _suggests_credential(name, value)


def _suggests_credential(name: str, value: str) -> bool:
    words = _split_words(name)
    if _SWITCH.fullmatch(value) or _ATTRIBUTE.search(words):
        return False
    if _PASSWORD.search(words):
        return True
    if _QUANTITY.fullmatch(value):
        return False
    return bool(_AMBIGUOUS.search(_ORDINARY.sub("_", words)))


def _split_words(name: str) -> str:
    return re.sub(r"[^A-Za-z]+|(?<=[a-z])(?=[A-Z])", "_", f"_{name}_").upper()


def is_secret_setting(name: str, value: str) -> bool:
    """Like `is_credential`, for a hyperparameter, an option or a literal. Words such as "key" are common in those."""
    if KNOWN_TOKEN.search(value) or _URL_WITH_CREDENTIAL.search(value) or find_passwords(value):
        return True
    return _is_secret_value(name, value)


def is_reference(value: str, text: str = "") -> bool:
    """Return whether a value refers to a variable: by its form, as `$DB_PASSWORD` does, or because `text` sets it."""
    if _REFERENCE.fullmatch(value):
        return True
    name = value.removeprefix("$")
    if name == value or not name.isidentifier():
        return False
    return bool(re.search(rf"\b{name} *=|\b(for|read( -\w+| [\"'][^\"'\n]*[\"'])*) {name}\b", text))


def _is_secret_value(name: str, value: str) -> bool:
    if name.upper() == "PWD" and not value.startswith(("/", ".", "~")):  # ODBC's password, and not a directory
        name = "password"
    if _PLACEHOLDER.fullmatch(value) or is_reference(value) or not _suggests_credential(name, value):
        return False
    if _PASSWORD.search(_split_words(name)):
        return not _QUANTITY.fullmatch(value) or "SECRET" not in name.upper()
    if len(value) < MIN_MASKED_LENGTH:
        return False
    return bool(_ALWAYS_SECRET.search(name)) or not _PLAIN_WORDS.fullmatch(value)


def find_passwords(text: str, *, is_formatted: bool = False) -> list[tuple[int, int]]:
    """Return the spans of the passwords, keys and signatures in the connection strings and URL queries of a text.

    `is_formatted` tells that the text is an f-string, whose braces hold code.
    """
    matches: list[re.Match[str]] = []
    if "=" in text:
        matches += filter(_is_secret_field, _FIELD.finditer(text))
        matches += filter(_is_secret_parameter, _QUERY_PARAMETER.finditer(text))
    if "@" in text:
        matches += _LOGIN.finditer(text)
    return sorted(match.span("value") for match in matches if not _is_template(match, is_formatted))


def _is_template(match: re.Match[str], is_formatted: bool) -> bool:
    value = _unquote(match["value"])
    if is_reference(value, match.string) or (is_formatted and value.startswith("{")):
        return True
    is_odbc = ";" in match.string[max(0, match.start() - 2) : match.end() + 1]
    return bool(_TEMPLATE.fullmatch(value)) and not (is_odbc and _BRACED_PASSWORD.fullmatch(value))


def _is_secret_field(match: re.Match[str]) -> bool:
    before = match.string[max(0, match.start() - 200) : match.start()].rpartition("\n")[2]
    after = match.string[match.end() : match.end() + 200].partition("\n")[0]
    may_be_code = match["equals"] != "=" or _EXPRESSION.search(match["value"])  # such as an example in a docstring
    may_be_setting = _SETTING_FIELD.fullmatch(match["name"]) and _PLAIN_WORDS.fullmatch(match["value"])
    if (may_be_code or may_be_setting) and not _ADDRESS_FIELD.search(f"{before} {after} "):
        return False
    return _is_secret_value(match["name"], _unquote(match["value"]).strip("{}"))


def _is_secret_parameter(match: re.Match[str]) -> bool:
    is_signature = match["name"].lower().rpartition("-")[2] in ("sig", "signature")
    return _is_secret_value("key" if is_signature else match["name"], match["value"])


def _unquote(value: str) -> str:
    return value.strip("\\\"' ")


def mask_passwords(text: str, *, is_formatted: bool = False) -> str:
    """Replace what `find_passwords` finds."""
    parts = []
    position = 0
    for start, end in find_passwords(text, is_formatted=is_formatted):
        if start >= position:  # a query may be part of another field
            parts += [text[position:start], MASK]
        position = max(position, end)
    return "".join([*parts, text[position:]])


def is_digest(text: str) -> bool:
    """Return whether a text is a result of `hash_value`."""
    return _DIGEST.fullmatch(text) is not None


def hash_value(value: str, context: str) -> str:
    """Return `hidden:SALT:DIGEST`. The salt derives from `context`, so digests are comparable within one context."""
    salt = hashlib.sha256(context.encode(errors="surrogatepass")).hexdigest()[:16]
    return _hash_with_salt(value, salt)


@lru_cache(maxsize=4096)
def _hash_with_salt(value: str, salt: str) -> str:
    digest = hashlib.pbkdf2_hmac("sha256", value.encode(errors="surrogatepass"), salt.encode(), _ITERATIONS, dklen=16)
    return f"hidden:{salt}:{digest.hex()}"


def are_different(first: str, second: str) -> bool:
    """Return whether two values or digests are known to differ, which digests with different salts never are."""
    first_digest = _DIGEST.fullmatch(first)
    second_digest = _DIGEST.fullmatch(second)
    if first_digest and second_digest:
        return first_digest["salt"] == second_digest["salt"] and first != second
    if first_digest:
        return first != _hash_with_salt(second, first_digest["salt"])
    if second_digest:
        return second != _hash_with_salt(first, second_digest["salt"])
    return first != second


def mask_text(text: str, values: Iterable[str], mask: str = MASK) -> str:
    """Replace each line of these values in a text, also where Python or JSON has escaped it."""
    spellings = set()
    for value in values:
        for line in map(str.strip, value.splitlines()):
            if len(line) >= MIN_MASKED_LENGTH:
                spellings |= {line, repr(line)[1:-1], json.dumps(line)[1:-1]}
    for spelling in sorted(spellings, key=len, reverse=True):  # one value may contain another
        text = text.replace(spelling, mask)
    return text
