"""Guest script that shapes one network over netlink and another with tc commands, and lists the qdiscs of both."""

import json
import re
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

from testbed.engines.mininet.build import build_network
from testbed.engines.mininet.shaping import apply_shaping
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise


def run(node: Any, lines: list[str], *command: str) -> str:
    Path("/run/lines").write_text("\n".join(lines) + "\n")
    out, err, code = node.pexec([*command, "/run/lines"])
    assert code == 0, f"{node}: {err}"
    return str(out)


def describe(net: Any, plan: Plan) -> list[str]:
    queries = defaultdict(list)
    for port in plan.stages:
        device = f"show dev {port.interface}"
        queries[port.node] += [f"qdisc {device}", f"class {device}"]
        queries[port.node] += [f"filter {device} parent {parent}" for parent in ("2:", "3:", "ffff:")]
    return [line for node in queries for line in run(net[node], queries[node], "tc", "-d", "-batch").splitlines()]


def main(plan_file: str, script: str) -> None:
    plan = deserialise(Plan, json.loads(Path(plan_file).read_text()))
    expected = build_network(plan)
    apply_shaping(expected, plan)
    actual = build_network(plan)
    commands = defaultdict(list)
    for group in Path(script).read_text().strip().split("\n\n"):
        commands[re.findall(r"# on (\S+):", group)[0]].append(group)
    for node, lines in commands.items():
        run(actual[node], lines, "sh", "-e")
    print(json.dumps([describe(expected, plan), describe(actual, plan)]))


main(*sys.argv[1:])
