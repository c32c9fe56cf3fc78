"""Observing a run does not change it, and code that waits for the clock still finishes."""

from dataclasses import replace

import pandas as pd
import pytest

from testbed.record.tables import TABLES
from testbed.spec.run import AlgorithmConfig, Container
from tests.support.guest import SCRIPTS, boot
from tests.support.small_runs import LOSSY_STAR, make_scenario_run, run_virtual
from tests.support.timeout import TIMEOUT


@pytest.mark.parametrize(
    ("container", "seed", "duration"),
    [
        (None, 1, 4),
        pytest.param(None, 2, 60, marks=pytest.mark.exhaustive),
        pytest.param(Container(""), 3, 60, marks=pytest.mark.exhaustive),
    ],
)
@pytest.mark.slow
def test_reading_the_clock_locking_printing_and_logging_change_no_table(kernel, tmp_path, container, seed, duration):
    observed = make_scenario_run("observed", duration, network=LOSSY_STAR, container=container, seed=seed)
    plain = replace(observed, algorithm=AlgorithmConfig("netmax", "netmax", {}))
    (expected, actual), _ = run_virtual(kernel, tmp_path, [plain, observed])
    assert (expected.failure, actual.failure) == (None, None)

    output = (actual.path / "output.log").read_text()
    assert output.count("printed") == output.count("logged") > 10
    for name in TABLES:
        table = pd.read_parquet(actual.table_path(name))
        if name == "notes":
            table = table[table["name"] != "observed"].reset_index(drop=True)
        pd.testing.assert_frame_equal(table, pd.read_parquet(expected.table_path(name)), check_exact=True, obj=name)


@pytest.fixture(scope="module")
def elapsed(kernel, tmp_path_factory):
    return boot(kernel, tmp_path_factory.mktemp("clocks"), SCRIPTS / "read_clocks.py", timeout=TIMEOUT)


@pytest.mark.parametrize("wait", ["sleep", "lock"])
def test_earlier_reads_neither_lengthen_nor_shorten_a_wait(elapsed, wait):
    """The reads put the process's clock 1 ms ahead."""
    assert elapsed[wait]["guest"] == pytest.approx(0.01, abs=2e-6)
    assert 0.01 <= elapsed[wait]["own"] < 0.0101


def test_only_a_long_spin_takes_virtual_time(elapsed):
    assert elapsed["short spin"] == pytest.approx({"own": 0.001, "guest": 0.0}, abs=1e-5)
    assert elapsed["long spin"] == pytest.approx({"own": 0.035, "guest": 0.035}, abs=1e-5)


def test_timers_expire_while_a_process_repeats_a_failing_call(elapsed):
    assert elapsed["poll"]["guest"] == pytest.approx(0.001, abs=1e-4)
