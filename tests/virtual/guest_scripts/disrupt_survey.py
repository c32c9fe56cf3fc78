"""Guest script that runs `testbed network measure` on hosts that fail in various ways."""

import io
import json
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

from testbed import cli
from testbed.engines.mininet.namespaces import use_netns
from testbed.tools.measure.hosts import parse_hosts
from testbed.tools.measure.records import Measurements
from testbed.tools.measure.request import Request
from testbed.tools.measure.survey import Survey
from tests.support.ssh_hosts import REMOTE_TEMP, ROOT, SSH_CONFIG, count_sent_bytes, start_hosts

PLAN_FILE, DIRECTORY, MAX_TRAFFIC = sys.argv[1:]
NAMESPACES = start_hosts(PLAN_FILE)


def count_iperfs() -> int:
    states = [path.read_text().split()[1:3] for path in Path("/proc").glob("[0-9]*/stat")]
    return sum(name == "(iperf3)" and state != "Z" for name, state in states)


def measure(output: str, *arguments: str) -> dict:
    options = ["--yes", "--duration", "2 s", "--ssh-config", str(SSH_CONFIG), "--output", f"{DIRECTORY}/{output}.yaml"]
    sys.argv[:] = ["testbed", "network", "measure", *arguments, *options]
    code = None
    with redirect_stdout(io.StringIO()) as stdout, redirect_stderr(io.StringIO()) as stderr:
        try:
            cli.main()
        except SystemExit as status:
            code = status.code
    leftovers = {"iperfs": count_iperfs(), "files": len(list(REMOTE_TEMP.iterdir()))}
    return {"code": code, "stdout": stdout.getvalue(), "stderr": stderr.getvalue(), **leftovers}


def act_during_test(num_finished: int, action: Callable[[], object]) -> None:
    """Call `action` while both ends of iperf3 run, once `kept.measurements.json` has this many tests."""

    def poll(*_: object) -> None:
        tests = json.loads(Path(DIRECTORY, "kept.measurements.json").read_text())["tests"]
        if len(tests) == num_finished and count_iperfs() == 2:
            signal.setitimer(signal.ITIMER_REAL, 0)
            action()

    signal.signal(signal.SIGALRM, poll)
    signal.setitimer(signal.ITIMER_REAL, 1, 1)


def disconnect_cat() -> None:
    with use_netns(NAMESPACES["cat"]):
        subprocess.run(["ip", "route", "del", "default"], check=True, timeout=60)


def measure_fast_path() -> dict:
    hosts = parse_hosts(["ada", "dan"], SSH_CONFIG)
    request = Request(hosts, Path(DIRECTORY, "limited.yaml"), 10, float(MAX_TRAFFIC), 1_000_000, 5201, SSH_CONFIG)
    survey = Survey(request, Measurements(date="2001-09-09"), lambda line: None)
    before = count_sent_bytes(NAMESPACES)
    survey.run()
    return {"sent": count_sent_bytes(NAMESPACES) - before, "charged": survey.traffic}


def main() -> None:
    results = {"limit": measure_fast_path()}

    (ROOT / "dan" / "iperf3").unlink()
    results["missing tool"] = measure("refused", "ada", "dan")

    (ROOT / "known_hosts").rename(ROOT / "hidden")
    results["unknown key"] = measure("refused", "ada", "bob")
    (ROOT / "hidden").rename(ROOT / "known_hosts")

    # The router answers pings, but refuses connections.
    router = next(host["gateway"] for host in json.loads(Path(PLAN_FILE).read_text())["hosts"] if host["name"] == "cat")
    results["closed port"] = measure("kept", "ada", "bob", f"cat={router}")

    act_during_test(5, lambda: signal.raise_signal(signal.SIGINT))
    results["interrupt"] = measure("kept", "ada", "bob", "cat")

    act_during_test(5, disconnect_cat)
    results["lost host"] = measure("kept", "ada", "bob", "cat")
    print(json.dumps(results))


main()
