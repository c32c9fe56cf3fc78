"""The command line of a Mininet script, and the shell commands that it issues. Nothing is executed or expanded."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

_REDIRECTION = re.compile(r"(?:(?<=\s)\d|&)?>>?\s*(?:&\d|/dev/null)")
_HOUSEKEEPING = re.compile(
    r"arp|cat|cd|chmod|clear|cp|echo|export|grep|ifconfig|ip|kill|killall|ls|mkdir|mn|modprobe|ping|pkill|rm|route"
    r"|sleep|sysctl|tcpdump|touch|true|wait|which|xterm"
)
_CONFIGURATION = re.compile(r"ethtool|iptables|brctl|ovs-\w+|tc")
_AFFECTS_TRAFFIC = re.compile(r"\b(down|mtu|txqueuelen|initcwnd|nexthop|netns exec|tcp_\w+|mptcp\w*|[rw]mem_\w+)\b")
_ENABLES_FORWARDING = re.compile(r"(ip_forward|\.forwarding) ?= ?1|echo 1 > \S*ip_forward")


@dataclass(frozen=True)
class Command:
    """A simple command."""

    program: str
    arguments: tuple[str, ...]
    is_fallback: bool = False
    """Whether it follows `||`, and therefore runs only if the previous command fails."""

    def __str__(self) -> str:
        return " ".join((self.program, *self.arguments))

    @property
    def label(self) -> str:
        """The program's name, with the setting that affects traffic if there is one."""
        setting = _AFFECTS_TRAFFIC.search(str(self))
        return f"{self.program} {setting[0]}" if setting else self.program

    @property
    def is_harmless(self) -> bool:
        """Whether omitting the command leaves the network's performance unchanged."""
        if _CONFIGURATION.fullmatch(self.program):
            return not {"show", "list", "ls", "dump-flows", "dump-ports"}.isdisjoint(self.arguments)
        return bool(_HOUSEKEEPING.fullmatch(self.label))

    @property
    def is_workload(self) -> bool:
        """Whether the command may use the network, rather than set it up."""
        return not (_HOUSEKEEPING.fullmatch(self.program) or _CONFIGURATION.fullmatch(self.program))

    @property
    def enables_forwarding(self) -> bool:
        """Whether the command turns its host into a router."""
        return bool(_ENABLES_FORWARDING.search(str(self)))

    @property
    def device(self) -> str:
        """The argument after `dev`; empty if there is none."""
        return self.arguments[self.arguments.index("dev") + 1] if "dev" in self.arguments[:-1] else ""


def is_option(argument: object) -> bool:
    """Return whether an argument looks like a command-line option, and not like a negative number."""
    return isinstance(argument, str) and re.match(r"--?[A-Za-z]", argument) is not None


def build_command_line(args: Sequence[object], kwargs: Mapping[str, object], source: str) -> list[str]:
    """Return a script's command line. Keywords become options, spelt as in its `source`: `n=4` is `-n 4` or `--n 4`."""
    words = list(map(str, args))
    for key, value in kwargs.items():
        spellings = [key] if is_option(key) else [f"--{key}", f"--{key.replace('_', '-')}", f"-{key}"]
        option = next((word for word in spellings if f'"{word}"' in source or f"'{word}'" in source), spellings[0])
        if value is True:
            words.append(option)
        elif isinstance(value, list):
            words += [option, *map(str, value)]
        elif value is not False and value is not None:
            words += [option, str(value)]
    return words


def split_commands(text: str) -> Iterator[Command]:
    """Yield the simple commands of a command line, including those of `sh -c`."""
    text = re.sub(r"(?m)(^|\s)#.*", "", text.replace("\\\n", " "))
    lexer = shlex.shlex(_REDIRECTION.sub("", text).replace("\n", " ; "), posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    try:
        tokens = list(lexer)
    except ValueError:  # an unclosed quote
        tokens = text.split()
    words: list[str] = []
    separator = ";"
    for token in [*tokens, ";"]:
        if token not in (";", "&", "&&", "|", "||"):
            if words or token not in ("sudo", "nohup"):
                words.append(token)
            continue
        if words:
            program = os.path.basename(words[0])
            if program in ("sh", "bash") and words[1:2] in (["-c"], ["-lc"]):
                yield from split_commands(" ".join(words[2:]))
            else:
                yield Command(program, tuple(words[1:]), separator == "||")
        words = []
        separator = token
