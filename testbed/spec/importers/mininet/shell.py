"""The command line of a Mininet script, and the shell commands that it issues. Nothing is executed or expanded."""

import math
import os
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

SHAPING_TEXT = re.compile(
    r"\b(qdisc|class|filter)\W+(add|change|replace|del(ete)?)\b|\btc (qdisc|class) [{%]"
    r"|\b(netem|tbf|htb)\W+(delay|rate|loss)\b|\b(ifconfig|ip link)\b.*\bdown\b|\b(wondershaper|tcset)\b"
)
"""Part of a command that changes a link, as it appears in a source file."""
MAX_SOURCE_SIZE = 1_000_000
"""Characters of a launched script that are searched for such commands."""
_REDIRECTION = re.compile(r"(?:(?<=\s)\d|&)?>>?\s*(?:&\d|/dev/null)")
_HOUSEKEEPING = re.compile(
    r"arp|cat|cd|chmod|clear|cp|echo|export|grep|ifconfig|ip|kill|killall|ls|mkdir|mn|modprobe|ping|pkill|rm|route"
    r"|sleep|sysctl|tcpdump|touch|true|wait|which|xterm"
)
_INSTANT = re.compile(
    r"awk|chown|cut|date|head|hostname|id|ln|mv|netstat|pgrep|pidof|printf|ps|pwd|sed|sort|ss|tail|tee|test|tr|ulimit"
    r"|uname|uniq|wc|whoami"
)
_ENDLESS = ("tcpdump", "wait", "xterm")
_SECONDS = {"": 1, "s": 1, "m": 60, "h": 3600, "d": 86_400}
_SETS_STATUS = re.compile(r"(ifconfig|ip l\w* set( dev)?) (?P<device>\S+) (?P<status>up|down)")
_CONFIGURATION = re.compile(r"ethtool|iptables|brctl|ovs-\w+|tc")
_AFFECTS_TRAFFIC = re.compile(r"\b(down|mtu|txqueuelen|initcwnd|nexthop|netns exec|tcp_\w+|mptcp\w*|[rw]mem_\w+)\b")
_CHANGES_NETWORK = re.compile(
    r"\b(ip|ifconfig) .*\b(down|mtu|txqueuelen|initcwnd|nexthop)\b"
    r"|(sysctl|echo|tee) (?=.*[=>/]).*\b(tcp_|mptcp|[rw]mem_)|sysctl (-p|--system)|ip mptcp"
    r"|ovs-vsctl (?!.*\b(list|show|destroy|clear)\b).*(?i:qos|queue|policing|del-port|del-br|add-bond|type=patch)"
    r"|ovs-ofctl .*\b(add|mod|replace)-(?!flow.*actions?=(?i:normal|flood)$)"
    r"|(iptables|ebtables) .*\b(DROP|REJECT|TCPMSS)\b|ethtool -[KGs]|(nft|wondershaper|tcset|mm-\w+) "
)
_SENDS_TRAFFIC = re.compile(r"\biperf3? (.* )?(-c|--client)\b|\b(netperf|hping3|ITGSend|tcpreplay)\b")
_CALLS_TC = re.compile(r"\btc (-\S+ )*(qdisc|class|filter) (?!show|list|ls)")
_SHAPES = re.compile(
    r"\btc (-\S+ )*((qdisc|class|filter) (add|replace|change)|-b(atch)? )"
    r"|^ovs-vsctl .*(\bqos=@|ingress_policing_rate=[1-9])|^tcset |^wondershaper (?!.*(clear|remove|-c))"
    r"|^iptables (?!.*-[DL] ).*-m (hashlimit|statistic)\b.*\b(DROP|REJECT)\b"
)
_KEYWORDS = ("if", "for", "while", "until", "case")
_ENABLES_FORWARDING = re.compile(r"(ip_forward|\.forwarding) ?= ?1|echo 1 > \S*ip_forward")


@dataclass(frozen=True)
class Command:
    """A simple command."""

    program: str
    arguments: tuple[str, ...]
    is_fallback: bool = False
    """Whether it follows `||`, and therefore runs only if the previous command fails."""
    needs_success: bool = False
    """Whether it follows `&&`."""
    is_background: bool = False
    path: str = ""
    """The program as the script spells it."""
    terminator: str = ""
    """`;` or `&` if the command is the last of a list whose members are joined by `&&`, `||` or pipes."""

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
        if self.program == "tc":
            words = [word for word in self.arguments if not word.startswith("-")]
            is_listing = words in ([], ["qdisc"]) and not {"-b", "-batch"}.intersection(self.arguments)
            return is_listing or not {"show", "list", "ls"}.isdisjoint(words)
        if _CHANGES_NETWORK.search(str(self)) or self.wraps_tc:
            return False
        if not self.is_workload:
            return True
        if self.is_background and _SENDS_TRAFFIC.search(str(self)):
            return False
        return not any(map(_may_change_network, (self.path or self.program, *self.arguments)))

    @property
    def wraps_tc(self) -> bool:
        """Whether another program, or a construct of the shell, calls tc."""
        return self.program not in ("tc", "echo") and bool(_CALLS_TC.search(str(self)))

    @property
    def shapes(self) -> bool:
        """Whether the command adds shaping to a link."""
        if self.program == "echo":
            return False
        words = (self.path or self.program, *self.arguments)
        sources = (_read_script(word) for word in words if self.is_workload and word.endswith(".sh"))
        commands = (command for source in sources if source for command in split_commands(source))
        return any(command.program != "echo" and _SHAPES.search(str(command)) for command in (self, *commands))

    @property
    def is_ingress(self) -> bool:
        """Whether this tc command concerns the traffic that arrives at its device."""
        return not {"ingress", "clsact", "ffff:", "ffff:0"}.isdisjoint(map(str.lower, self.arguments))

    @property
    def is_compound(self) -> bool:
        """Whether the command starts a branch or a loop of the shell."""
        return self.program in _KEYWORDS

    @property
    def sets_arp_entry(self) -> bool:
        """Whether the command adds a static ARP entry."""
        return bool(re.match(r"arp (.* )?-s |ip (-4 )?n(eigh\w*)? (add|replace) ", str(self)))

    @property
    def is_workload(self) -> bool:
        """Whether the command may use the network, rather than set it up."""
        return not (_HOUSEKEEPING.fullmatch(self.program) or _CONFIGURATION.fullmatch(self.program))

    @property
    def is_program(self) -> bool:
        """Whether the command is a workload that takes time."""
        return self.is_workload and not _INSTANT.fullmatch(self.program)

    @property
    def duration(self) -> float:
        """Seconds that the command takes; infinite if that is unknown."""
        text = " ".join(self.arguments)
        if self.program == "sleep":
            match = re.fullmatch(r"(\d+\.?\d*|\.\d+)([smhd]?)", text)
            return float(match[1]) * _SECONDS[match[2]] if match else math.inf
        if self.program == "ping":
            count = re.search(r"(?<!\S)-[a-zA-Z]*c ?(\d+)", text)
            interval = re.search(r"(?<!\S)-i ?(\d+\.?\d*|\.\d+)", text)
            return (int(count[1]) - 1) * float(interval[1] if interval else 1) if count else math.inf
        return math.inf if self.is_program or self.program in _ENDLESS else 0.0

    @property
    def link_status(self) -> tuple[str, bool] | None:
        """The device that the command only brings up or down, and whether it is then up."""
        match = _SETS_STATUS.fullmatch(str(self))
        return (match["device"], match["status"] == "up") if match else None

    @property
    def enables_forwarding(self) -> bool:
        """Whether the command turns its host into a router."""
        return bool(_ENABLES_FORWARDING.search(str(self)))

    @property
    def device(self) -> str:
        """The argument after `dev`; empty if there is none."""
        return self.arguments[self.arguments.index("dev") + 1] if "dev" in self.arguments[:-1] else ""


def mentions_network_change(source: str) -> bool:
    """Return whether source code contains a command that changes the network's performance, or names a shell script."""
    return bool(SHAPING_TEXT.search(source) or _CHANGES_NETWORK.search(source) or re.search(r"\w\.sh\b", source))


def _may_change_network(word: str) -> bool:
    """Return whether a word names a script that changes the network, or a shell script that cannot be read."""
    is_script = word.endswith((".sh", ".py")) or word.startswith("./")
    source = _read_script(word) if is_script else None
    return word.endswith(".sh") if source is None else mentions_network_change(source)


def _read_script(path: str) -> str | None:
    if os.path.isfile(path):
        with suppress(OSError), open(path, errors="replace") as file:
            return file.read(MAX_SOURCE_SIZE)
    return None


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
            terminator = token if token in (";", "&") else ""
            if program in ("sh", "bash") and words[1:2] in (["-c"], ["-lc"]):
                inner = list(split_commands(" ".join(words[2:])))
                if terminator == "&":  # all of them run in the background, one after another
                    inner = [replace(command, terminator="&" if command is inner[-1] else "") for command in inner]
                yield from inner
            else:
                yield Command(
                    program,
                    tuple(words[1:]),
                    is_fallback=separator == "||",
                    needs_success=separator == "&&",
                    is_background=token == "&",
                    path=words[0],
                    terminator=terminator,
                )
        words = []
        separator = token
