"""`testbed network measure`: measure the hosts, write their network file, and check it."""

import logging
from collections.abc import Sequence

from testbed.analysis.quantities import format_volume
from testbed.errors import IncompleteError, UserError, convert_write_errors
from testbed.system.atomic_write import write_atomically
from testbed.terminal.console import echo, echo_unwrapped
from testbed.tools.measure.caveats import are_tests_conclusive, iter_warnings
from testbed.tools.measure.fit import FittedNetwork
from testbed.tools.measure.network_file import format_network_file, name_workers
from testbed.tools.measure.records import Measurements
from testbed.tools.measure.request import Request
from testbed.tools.measure.shell import MeasurementError
from testbed.tools.measure.survey import Survey
lazy from testbed.tools.measure.check import check_exchanges

log = logging.getLogger(__name__)


def measure_hosts(request: Request, measurements: Measurements) -> None:
    """Complete the measurements.

    Raises:
        UserError: If a host cannot be used, and nothing has been measured.
        IncompleteError: If the measurement stops later. What was measured is kept.
    """
    survey = Survey(request, measurements, echo)
    try:
        survey.run()
    except MeasurementError as error:
        if not measurements.pings:
            raise UserError(str(error)) from None
        raise IncompleteError(f"{error}\n{_keep_partial_network(request, measurements)}") from None
    except KeyboardInterrupt:
        if measurements.pings:
            echo(_keep_partial_network(request, measurements))
        raise
    echo(f"The hosts sent at most {format_volume(survey.traffic)}.")


def write_checked_network(request: Request, measurements: Measurements) -> None:
    """Write the network file of complete measurements, and print the result of the final check.

    Raises:
        IncompleteError: If the exchange cannot be emulated.
    """
    network = FittedNetwork(measurements, request.names)
    _write_network(request, network, ["Not checked against a real exchange."])
    echo("Emulating the exchange.")
    exchanges = measurements.list_exchanges(request.names, request.model_size)
    try:
        check = check_exchanges(request.output, exchanges, name_workers(network))
    except (RuntimeError, UserError) as error:
        hint = "Repeat the command to retry without measuring again."
        raise IncompleteError(f"{request.output} was written, but could not be checked: {error}\n{hint}") from None
    may_share_links = len(request.hosts) > 2 and are_tests_conclusive(network)
    warnings = [*check.list_warnings(may_share_links), *iter_warnings(network)]
    _write_network(request, network, [check.describe(), *(f"Warning: {warning}." for warning in warnings)])
    measurements.is_finished = True
    measurements.save(request.records_path)
    echo(f"\n{check.describe()}")
    for warning in warnings:
        log.warning(warning)
    prefix = "" if request.output.is_absolute() else "./"
    echo_unwrapped(f"Use it in an experiment with\n  network: {prefix}{request.output}")


def _keep_partial_network(request: Request, measurements: Measurements) -> str:
    """Write the network of the hosts whose pairs have been tested, and return a message about what is kept."""
    measurements.save(request.records_path)
    kept = f"Kept the measurements in {request.records_path}"
    hosts = measurements.select_complete(request.names)
    if len(hosts) > 1:
        finding = "Warning: the measurement is incomplete and unchecked, so hosts and shared links may be missing."
        _write_network(request, FittedNetwork(measurements, hosts), [finding])
        kept += f", and an unchecked network of {', '.join(hosts)} in {request.output}"
    return f"{kept}. To continue, repeat the command without --replace."


def _write_network(request: Request, network: FittedNetwork, findings: Sequence[str]) -> None:
    with convert_write_errors():
        write_atomically(request.output, format_network_file(network, findings))
