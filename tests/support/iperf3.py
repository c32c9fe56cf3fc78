"""The versions of iperf3 that can run in virtual time."""

import re
import subprocess

import pytest

from tests.support.timeout import TIMEOUT


def skip_if_iperf3_spins() -> None:
    banner = subprocess.check_output(["iperf3", "--version"], text=True, timeout=TIMEOUT)
    if int(re.findall(r"\d+", banner)[1]) >= 16:
        pytest.skip("from 3.16, iperf3 spins and stops virtual time; see distributions/test_iperf3_versions.py")
