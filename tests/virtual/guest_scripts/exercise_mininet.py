"""Guest script that exercises the Mininet API and CLI on an emulated network."""

import io
import json
import logging
import os
import re
import sys
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

from mininet.log import lg

from testbed.engines.mininet import probe, shaping
from testbed.engines.mininet.build import build_network
from testbed.engines.mininet.mininet_compat import CLI
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise

results: dict[str, Any] = {}


def check_commands(net: Any) -> None:
    host = net.get("m1")
    results["names"] = sorted(net)
    results["before"] = host.shell is None
    results["cmd"] = host.cmd("echo one; echo two")
    results["popen"] = host.popen("cat /proc/self/net/route").communicate()[0].decode().count("m1-eth0")
    results["shell popen"] = host.popen("echo $((6*7)) | cat", shell=True).communicate()[0].decode()
    results["pexec"] = host.pexec("ip -br addr show m1-eth0")
    host.sendCmd("sleep 1000")
    begin = time.monotonic()
    host.sendInt()
    host.waitOutput()
    results["interrupted after"] = time.monotonic() - begin
    results["pid"] = Path(f"/proc/{host.pid}/ns/net").exists()
    results["between"] = [str(link) for link in net.linksBetween(net.get("r_west"), net.get("r_middle"))]
    results["status"] = {link.status() for link in net.links} == {"(OK OK)"}


def check_pings(net: Any) -> None:
    net.get("m1").cmd("true")
    results["pair loss"] = net.pingPair()
    text = net.get("west-1").cmd("ping -c 3", net.get("e1").IP())
    results["ping"] = [float(x) for x in re.findall(r"time=([\d.]+)", text)]
    results["router"] = "1 received" in net.get("r_west").cmd("ping -c 1", net.get("r_east").IP())


def check_links(net: Any) -> None:
    link = net.addLink("m1", "m2")
    link.intf1.setIP("192.168.7.1/24")
    link.intf2.setIP("192.168.7.2/24")
    net.get("m2").netlink.flush()
    time.sleep(1.5)
    results["added"] = "1 received" in net.get("m1").cmd("ping -c 1 192.168.7.2")
    net.delLink(link)
    results["removed"] = net.get("m1").cmd("ip -br link").count("eth")


def run_cli(net: Any) -> str:
    script = Path("/run/script")
    script.write_text(
        "nodes\nnet\nlinks\ndump\npingall\nm1 ping -c 2 e1\nwest-1 tc qdisc show dev west-1-eth0\n"
        "r_middle tc -s qdisc\npy m1.IP()\n"
    )
    log = io.StringIO()
    handler = logging.StreamHandler(log)
    handler.terminator = ""
    lg.addHandler(handler)
    # Use an open, idle pipe as stdin, because the CLI busy-loops at EOF.
    idle_pipe = os.fdopen(os.pipe()[0])
    CLI(net, stdin=idle_pipe, script=str(script))
    return log.getvalue()


def check_mismatches(net: Any, plan: Plan) -> None:
    port = next(port for port in plan.ports if port.name == "west>middle")
    node = net.get(port.node)
    device = f"dev {port.interface}"
    for name, command in (
        ("delay", f"tc qdisc change {device} root handle 1: netem delay 7ms limit 1000000"),
        ("rate", f"tc class change {device} parent 2: classid 2:1 htb rate 99mbit quantum 15140"),
        ("queue", f"tc qdisc change {device} parent 2:1 handle 3: bfifo limit 1000"),
        ("gone", f"tc qdisc del {device} root"),
    ):
        results[f"tc {name}"] = node.cmd(command)
        try:
            shaping.verify(net, plan)
            results[name] = None
        except shaping.ShapingError as error:
            results[name] = [error.node, error.port, error.setting, error.expected, error.actual]
        if name != "gone":
            shaping.change_port(net, port, port.channel)


def check_reconfiguration(net: Any, plan: Plan) -> None:
    """Reconfigure middle>east in place; the previous check deleted the qdiscs of west>middle."""
    port = next(port for port in plan.ports if port.name == "middle>east")
    shaping.change_port(net, port, replace(port.channel, delay=0.125, rate=20e6))
    trips = {(t.source, t.target): t.measured for t in probe.measure_rtts(net, plan)}
    results["changed trip"] = trips["m1", "e1"]
    expectations = tuple(replace(e, rate=20e6, round_trip=0.151) for e in plan.expectations)
    results["changed rate"] = probe.measure_goodput(net, replace(plan, expectations=expectations), "m1", "e1").measured
    shaping.change_port(net, port, replace(port.channel, rate=None))
    shaping.change_port(net, port, port.channel)
    results["restored"] = {(t.source, t.target): t.measured for t in probe.measure_rtts(net, plan)}["m1", "e1"]
    try:
        shaping.change_port(net, replace(port, index=99), port.channel)
    except OSError as error:
        results["no such port"] = str(error)


def main(path: str) -> None:
    plan = deserialise(Plan, json.loads(Path(path).read_text()))
    net = build_network(plan)
    shaping.apply_shaping(net, plan)
    check_commands(net)
    check_pings(net)
    check_links(net)
    results["command line"] = run_cli(net)
    check_mismatches(net, plan)
    check_reconfiguration(net, plan)
    net.stop()
    net.stop()
    print(json.dumps(results))


main(*sys.argv[1:])
