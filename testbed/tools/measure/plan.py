"""What remains to be measured, which the user sees before any host is contacted."""

import math
import os
from datetime import date

from testbed.analysis.quantities import format_duration, format_volume
from testbed.errors import UserError
from testbed.network.sysctl import DEFAULT_WMEM_MAX
from testbed.tools.measure.probes import NUM_PINGS, PING_INTERVAL
from testbed.tools.measure.records import Measurements, load_measurements
from testbed.tools.measure.request import MIN_FLOW_SIZE, WIRE_OVERHEAD, Request
from testbed.tools.measure.survey import count_pending_exchanges, list_pending_tests

_TEST_OVERHEAD = 2.0
"""Typical seconds to start a test and to fetch its output."""


def open_measurements(request: Request, replace: bool) -> Measurements:
    """Return the measurements of an unfinished command with the same output, or empty ones.

    Raises:
        UserError: If the output cannot be written, or would replace a file.
    """
    output = request.output
    if output.suffix not in (".yaml", ".yml") or output.is_dir():
        raise UserError(f"--output {output}: expected the name of a YAML file, such as wan.yaml")
    directory = next(parent for parent in output.absolute().parents if parent.exists())
    if not directory.is_dir() or not os.access(directory, os.W_OK):
        raise UserError(f"--output {output}: {directory} is not a writable directory; choose another")
    empty = Measurements(date=date.today().isoformat())
    if replace:
        return empty
    if request.records_path.exists():
        saved = load_measurements(request.records_path)
        if not saved.is_finished:
            for host in request.hosts:
                if host.name in saved.hosts and saved.hosts[host.name].address != host.address:
                    saved.forget(host.name)
            return saved
    if output.exists():
        raise UserError(f"{output} exists; use another --output, or --replace to measure again")
    return empty


def needs_hosts(request: Request, measurements: Measurements) -> bool:
    """Return whether anything remains to be measured."""
    return bool(list_pending_tests(request.names, measurements) or count_pending_exchanges(request, measurements))


def require_traffic(request: Request, measurements: Measurements) -> None:
    """Raise `UserError` if the traffic limit is too low for the remaining tests."""
    num_flows = sum(len(test.pairs) for test in list_pending_tests(request.names, measurements))
    exchanges = count_pending_exchanges(request, measurements) * request.compute_exchange_traffic(DEFAULT_WMEM_MAX)
    minimum = num_flows * MIN_FLOW_SIZE * WIRE_OVERHEAD + exchanges
    if request.max_traffic < minimum:
        needed = f"{math.ceil(minimum / 1e8) / 10:g} GB"
        problem = (
            f"--max-traffic {format_volume(request.max_traffic)}: {len(request.hosts)} hosts need {needed} or more"
        )
        raise UserError(f"{problem}; raise it, name fewer hosts or reduce --model-size")


def format_plan(request: Request, measurements: Measurements) -> str:
    """Describe the hosts, ports, duration and traffic."""
    num_tests = len(list_pending_tests(request.names, measurements))
    num_exchanges = count_pending_exchanges(request, measurements)
    duration = NUM_PINGS * PING_INTERVAL + (num_tests + num_exchanges) * (request.duration + _TEST_OVERHEAD)
    hosts = ", ".join(f"{host.name} ({host.address})" for host in request.hosts)
    ports = f"port {request.port}"
    if len(request.ports) > 1:
        ports = f"ports {request.port} to {request.ports[-1]}"
    exchanges = f"{num_exchanges} exchanges of {format_volume(request.model_size)} between all hosts"
    lines = [
        f"Hosts:     {hosts}",
        f"Needs:     ping and iperf3 on each host; ICMP echo and TCP {ports} open between them",
        f"Tests:     {num_tests} of {request.duration:g} s at full speed, then {exchanges}",
        f"Duration:  about {format_duration(duration)}; shared sites and very fast or slow paths take longer",
        f"Traffic:   at most {format_volume(request.max_traffic)} (--max-traffic), which your provider may charge for",
        f"Output:    {request.output}",
    ]
    if measurements.tests:
        lines.append(f"Continuing the measurement of {measurements.date}; --replace starts again.")
    return "\n".join(lines)
