"""Helpers for running scripts in a guest and comparing emulated runs."""

import json
import os
import select
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from testbed.engines.programs.supervisor import ProgramGuest
from testbed.engines.virtual.guest import Guest
from testbed.network.model import Network, Tcp
from testbed.network.planner import plan_network
from testbed.record.run_dir import RunDir
from testbed.record.tables import TABLES
from testbed.spec.serialisation import serialise
from tests.support.timeout import TIMEOUT

SCRIPTS = Path(__file__).parents[1] / "virtual" / "guest_scripts"
RunInGuest = Callable[..., Any]


def boot(
    kernel: Path, directory: Path, script: Path, *arguments: str, timeout: float = TIMEOUT, allow_polling: bool = False
) -> Any:
    """Run a script in a guest and return its last line of JSON output; `timeout` is in wall-clock seconds.

    `allow_polling` lets virtual time advance while a program such as iperf3 polls in a loop.
    """
    guest = ProgramGuest("test", kernel, ()) if allow_polling else Guest("test", kernel)
    try:
        config = {"results": str(directory), "script": str(script), "arguments": list(arguments)}
        guest.boot("script", config, seed=1)
        pidfd = guest.open_pidfd()
        try:
            exited = bool(select.select([pidfd], [], [], timeout)[0])
        finally:
            os.close(pidfd)
        lines = [line for line in guest.console_log.read_text().splitlines() if line[:1] in ("{", "[")]
        if not exited or not lines or any(status["state"] == "failed" for status in guest.read_status()):
            pytest.fail(f"the guest {'failed' if exited else 'hung'}\n{guest.tail(40)}", pytrace=False)
        return json.loads(lines[-1])
    finally:
        guest.close()


def write_plan(directory: Path, network: Network) -> str:
    file = directory / "plan.json"
    file.write_text(json.dumps(serialise(plan_network(network, Tcp()))))
    return str(file)


def assert_equal_records(actual: RunDir, expected: RunDir) -> None:
    for run_dir in (actual, expected):
        assert run_dir.failure is None, run_dir.failure
    for name in TABLES:
        first, second = pd.read_parquet(actual.table_path(name)), pd.read_parquet(expected.table_path(name))
        assert len(first) > 5 or name in ("notes", "changes")  # empty in these runs
        pd.testing.assert_frame_equal(first, second, check_exact=True, obj=name)
        assert actual.table_path(name).read_bytes() == expected.table_path(name).read_bytes()
