"""Guest script that takes the measurements of `testbed network measure`, and prints its traffic."""

import json
import sys
from pathlib import Path

from testbed.tools.measure.hosts import parse_hosts
from testbed.tools.measure.records import Measurements
from testbed.tools.measure.request import Request
from testbed.tools.measure.shell import MeasurementError
from testbed.tools.measure.survey import Survey
from tests.support.ssh_hosts import SSH_CONFIG, count_sent_bytes, replace_iperf3, start_hosts


def main(plan_file: str, output: str, duration: str, model_size: str, max_traffic: str, iperf3_dir: str = "") -> None:
    namespaces = start_hosts(plan_file)
    if iperf3_dir:
        replace_iperf3(namespaces, iperf3_dir)
    hosts = parse_hosts(list(namespaces), SSH_CONFIG)
    request = Request(hosts, Path(output), float(duration), float(max_traffic), int(model_size), 5201, SSH_CONFIG)
    lines: list[str] = []
    survey = Survey(request, Measurements(date="2001-09-09"), lines.append)
    error = ""
    try:
        survey.run()
    except MeasurementError as failure:
        error = str(failure)
    print(json.dumps({"traffic": survey.traffic, "sent": count_sent_bytes(namespaces), "lines": lines, "error": error}))


main(*sys.argv[1:])
