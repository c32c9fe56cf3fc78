"""Guest script that takes the measurements of `testbed network measure`, and prints its traffic."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from testbed.tools.measure.hosts import parse_hosts
from testbed.tools.measure.records import Measurements
from testbed.tools.measure.request import Request
from testbed.tools.measure.survey import Survey
from tests.support.ssh_hosts import SSH_CONFIG, start_hosts


def main(plan_file: str, output: str, duration: str, model_size: str) -> None:
    hosts = parse_hosts(list(start_hosts(plan_file)), SSH_CONFIG)
    request = Request(hosts, Path(output), float(duration), 20e9, int(model_size), 5201, SSH_CONFIG)
    lines: list[str] = []
    survey = Survey(request, Measurements(date="2001-09-09"), lines.append)
    survey.run()
    print(json.dumps({"traffic": survey.traffic, "lines": lines}))


main(*sys.argv[1:])
