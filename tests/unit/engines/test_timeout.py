"""Tests of the distinction between the default timeout and an explicit one."""

import pytest
import typer

from testbed.commands.options import Timeout
from testbed.engines.timeout import DEFAULT_TIMEOUT, restarts_on_progress
from tests.support.small_runs import make_small_run


@pytest.mark.parametrize(("engine", "expected"), [("sim", True), ("virtual", True), ("live", False), ("hosts", False)])
def test_default_restarts_only_in_virtual_time(engine, expected):
    run = make_small_run(engine=engine)
    assert restarts_on_progress(DEFAULT_TIMEOUT, run) == expected
    assert not restarts_on_progress(3600.0, run)


@pytest.mark.parametrize("arguments", [[], ["--timeout", "3600"], ["--timeout=3600"]])
def test_explicit_option_differs_from_its_default(arguments):
    app = typer.Typer()

    @app.command()
    def command(timeout: Timeout = 3600):
        return timeout

    timeout = app(arguments, standalone_mode=False)
    assert timeout == 3600
    assert restarts_on_progress(timeout, make_small_run()) == (not arguments)
