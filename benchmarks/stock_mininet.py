"""Compare generated links in stock Mininet with the same links as imported, both in the guest kernel.

    python benchmarks/stock_mininet.py --links 40 --seed 1

Each link carries one TCP flow. Its goodput and loaded RTT must agree within 10%, or the import must mention a
difference in that direction. The exit code is 1 otherwise. Stock Mininet needs mnexec, ethtool and brctl.

With --rounds, four workers instead exchange 1 MB with a server in each round. The mean durations of four trials must
agree within 10%, or the import must give a warning rather than a note.
"""

import argparse
import json
import os
import random
import select
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from testbed.engines.virtual.guest import Guest
from testbed.engines.virtual.kernel.lookup import find_kernel
from testbed.network.planner import plan_network
from testbed.spec.network.topology import load_topology
from testbed.spec.serialisation import serialise

TOLERANCE = 0.1
TIMEOUT = 120
"""Wall-clock seconds per network."""
PLACES = ("uplink", "core", "downlink")
SCRIPT = """\
from mininet.link import TCLink
from mininet.net import Mininet
from mininet.nodelib import LinuxBridge

net = Mininet(link=TCLink, switch=LinuxBridge, controller=None, autoStaticArp=True)
nodes = [net.addHost("h1"), net.addSwitch("s1"), net.addSwitch("s2"), net.addHost("h2")]
links = [net.addLink(nodes[i], nodes[i + 1], **({options} if i == {index} else dict())) for i in range(3)]
for number in range(3, {num_workers} + 2):
    links.append(net.addLink(nodes[2], net.addHost(f"h{{number}}"), **({options} if {index} == 2 else dict())))
net.start()
shaped = links[2:] if {index} == 2 else [links[{index}]]
for end in [link.intf1 for link in shaped] + [link.intf2 for link in shaped]:
    for command in {commands}:
        end.cmd("tc " + command.replace("add", "add dev " + end.name))
"""


@dataclass(frozen=True)
class Case:
    """The only shaped link of the path h1, s1, s2, h2."""

    place: str
    options: dict[str, Any] = field(default_factory=dict)
    commands: tuple[str, ...] = ()
    """Arguments of tc, without the device."""
    keys: dict[str, Any] = field(default_factory=dict)
    """Further keys of the imported network."""

    def write(self, path: Path, num_workers: int = 1) -> str:
        """Write the case as a Mininet script, and return its path."""
        index = PLACES.index(self.place)
        text = SCRIPT.format(index=index, options=self.options, commands=self.commands, num_workers=num_workers)
        path.write_text(text)
        return str(path)


@dataclass(frozen=True)
class Result:
    """Goodput and RTT of one case."""

    stock: dict[str, float]
    imported: dict[str, float]
    warned: set[tuple[str, str]]
    """Quantities that the import warns about, each with "lower" or "higher"."""

    @property
    def differences(self) -> set[tuple[str, str]]:
        """Quantities that differ by more than the tolerance, each with its direction."""
        errors = {name: self.imported[name] / value - 1 for name, value in self.stock.items()}
        return {(name, "lower" if error < 0 else "higher") for name, error in errors.items() if abs(error) > TOLERANCE}


def generate(rng: random.Random) -> Case:
    """Draw a link with the options, or the tc commands, that scripts commonly have."""
    place = rng.choice(("core", "core", *PLACES))
    bandwidth = round(10 ** rng.uniform(0.2, 2), 1)
    delay = f"{round(10 ** rng.uniform(0, 2))}ms"
    limit = rng.choice((None, None, 10, 20, 50, 100, 200, 500))
    if rng.random() < 0.2:
        netem = f"netem delay {delay} limit {limit or 1000}"
        tbf = f"tbf rate {bandwidth}mbit burst 32kb latency {rng.choice((20, 50, 400))}ms"
        trees = [
            (f"qdisc add root {netem} rate {bandwidth}mbit",),
            (f"qdisc add root {tbf}",),
            (f"qdisc add root handle 1: {tbf}", f"qdisc add parent 1:1 {netem}"),
            (f"qdisc add root handle 1: {netem}", f"qdisc add parent 1:1 {tbf}"),
        ]
        return Case(place, commands=rng.choice(trees))
    options = {"bw": bandwidth, "delay": delay, "max_queue_size": limit}
    if rng.random() < 0.35:
        losses = [{"loss": loss} for loss in (0.01, 0.1, 1, 2)]
        options |= rng.choice([*losses, {"jitter": "1ms"}, {"use_tbf": True}, {"enable_red": True}, {"delay": None}])
    return Case(place, {key: value for key, value in options.items() if value is not None})


def measure(networks: Sequence[Any], directory: Path, duration: int) -> list[dict[str, float]]:
    """Measure scripts and serialised plans in one guest."""
    file = directory / "networks.json"
    file.write_text(json.dumps(networks))
    script = Path(__file__).resolve().with_name("stock_mininet_guest.py")
    config = {"results": str(directory), "script": str(script), "arguments": [str(file), str(duration)]}
    guest = Guest("stock", find_kernel())
    try:
        guest.boot("script", config, seed=1)
        pidfd = guest.open_pidfd()
        select.select([pidfd], [], [], TIMEOUT * len(networks))
        os.close(pidfd)
        lines = [line for line in guest.console_log.read_text().splitlines() if line.startswith('{"goodput"')]
        if len(lines) < len(networks):
            raise RuntimeError(f"the guest did not finish:\n{guest.tail(30)}")
        return [json.loads(line) for line in lines]
    finally:
        guest.close()


def compare(cases: Sequence[Case], directory: Path, duration: int = 20) -> list[Result]:
    """Measure each case in stock Mininet and as imported, for `duration` virtual seconds."""
    scripts, plans, warnings = [], [], []
    for number, case in enumerate(cases):
        scripts.append(case.write(directory / f"case{number}.py"))
        topology = load_topology(Path(f"{scripts[-1]}:__main__"), case.keys)
        plans.append(serialise(plan_network(topology.network, topology.tcp)))
        assert topology.network.script is not None
        warnings.append({effect for caveat in topology.network.script.caveats for effect in caveat.effects})
    rows = measure([*scripts, *plans], directory, duration)
    return [Result(*row) for row in zip(rows[: len(cases)], rows[len(cases) :], warnings, strict=True)]


def compare_rounds(cases: Sequence[Case], directory: Path) -> int:
    """Print the duration of a round in stock Mininet and as imported, and return the number of missing warnings."""
    num_missed = 0
    for number, case in enumerate(cases):
        script = case.write(directory / f"case{number}.py", num_workers=4)
        topology = load_topology(Path(f"{script}:__main__"), {"server": "h1", **case.keys})
        plan = serialise(plan_network(topology.network, topology.tcp))
        stock, imported = measure([script, plan], directory, 0)
        assert topology.network.script is not None
        outcome = "differs" if abs(imported["round"] / stock["round"] - 1) > TOLERANCE else "agrees"
        if any(caveat.is_warning for caveat in topology.network.script.caveats):
            outcome += ", warned"
        elif outcome == "differs":
            outcome = "MISSED"
            num_missed += 1
        link = case.options or "; ".join(case.commands)
        times = "  ".join(
            "{round:6.2f} s ({fastest:5.2f} to {slowest:5.2f})".format(**row) for row in (stock, imported)
        )
        print(f"{times}  {outcome:15}  {case.place} {link}", flush=True)
    return num_missed


def format_result(case: Case, result: Result) -> str:
    """Format one row: the stock and the imported value of each quantity, the outcome and the link."""
    if result.differences - result.warned:
        outcome = "MISSED"
    elif result.differences:
        outcome = "differs, warned"
    else:
        outcome = "agrees, warned" if result.warned else "agrees"
    goodputs = f"{result.stock['goodput'] / 1e6:7.2f} {result.imported['goodput'] / 1e6:7.2f} Mbit/s"
    rtts = f"{result.stock['rtt'] * 1e3:7.1f} {result.imported['rtt'] * 1e3:7.1f} ms"
    return f"{goodputs} {rtts}  {outcome:15}  {case.place} {case.options or '; '.join(case.commands)}"


def main() -> int:
    """Run the comparison, and return the exit code."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--links", type=int, default=40)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rounds", action="store_true")
    options = parser.parse_args()
    rng = random.Random(options.seed)
    cases = [generate(rng) for _ in range(options.links)]
    with tempfile.TemporaryDirectory() as directory:
        if options.rounds:
            return int(compare_rounds(cases, Path(directory)) > 0)
        results = compare(cases, Path(directory))
    for case, result in zip(cases, results, strict=True):
        print(format_result(case, result))
    return int(any(result.differences - result.warned for result in results))


if __name__ == "__main__":
    raise SystemExit(main())
