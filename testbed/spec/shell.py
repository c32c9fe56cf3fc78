"""Recognition of shell syntax in the command lines of programs."""

import re
import shlex

_QUOTED = re.compile(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*\"""")
_EXPANSION = re.compile(r"\$[\w{(]|`")
_SYNTAX = re.compile(
    r"""
    [;|<>*] | &(&|\s|$)  # an operator or a glob, but not the & of a URL
    | (^|\s)~(/|\s|$)
    | ^(\w+= | \( | (exec|source|\.)\s)
    | \\\n | \n\s*[^\s-]  # a second line, unless it only continues the options
    """,
    re.VERBOSE,
)


def needs_shell(command: str) -> bool:
    """Return whether a command line uses more than words and quotes, such as a pipe or a variable."""
    unquoted = _QUOTED.sub('""', command.strip())
    if _SYNTAX.search(unquoted) or _EXPANSION.search(unquoted):
        return True
    if any(re.fullmatch(r"-[a-z]?c", word) for word in unquoted.split()):
        return False  # in `sh -c "echo $x"`, the variable belongs to the inner program
    return any(text[0] == '"' and _EXPANSION.search(re.sub(r"\\.", "", text)) for text in _QUOTED.findall(command))


def split_words(command: str) -> list[str]:
    """Return the words of a command line. Shell operators are words of their own.

    Raises:
        ValueError: If a quotation is not closed.
    """
    if not needs_shell(command):
        return shlex.split(command)
    lexer = shlex.shlex(command, posix=True, punctuation_chars=True)
    lexer.whitespace_split, lexer.commenters = True, ""
    return list(lexer)
