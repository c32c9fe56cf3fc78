"""Messages for programs that cannot be charged a fixed cost per message."""

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.engines.programs import session
from testbed.network.model import Processing
from testbed.network.planner import plan_network
from testbed.spec.loader.ineffective_settings import check_network_settings
from testbed.spec.run import ProgramSpec, RunSpec
from testbed.spec.serialisation import serialise
from tests.support.small_runs import make_small_run


def make_runs(engine: str, cost: float) -> tuple[RunSpec, RunSpec]:
    """Return a run of a program and a run of an algorithm."""
    run = make_small_run(engine=engine)
    sites = tuple(replace(site, processing=Processing(None, cost)) for site in run.network.sites)
    run = replace(run, network=replace(run.network, sites=sites))
    return replace(run, algorithm=replace(run.algorithm, programs=(ProgramSpec("true", ()),))), run


def test_warns_only_about_programs_on_live() -> None:
    assert [str(caveat) for caveat in check_network_settings(make_runs("live", 0.001))] == [
        "live ignores processing.per_message for programs, so their times are wrong; use --engine virtual"
    ]
    for runs in (make_runs("live", 0.001)[1:], make_runs("live", 0.0), make_runs("virtual", 0.001)):
        assert list(check_network_settings(runs)) == []


def test_guest_without_the_extension_refuses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run, reports = make_runs("virtual", 0.001)[0], []
    monkeypatch.setattr(session, "is_virtual_time", lambda: True)
    monkeypatch.setattr(session, "raise_network_limits", lambda: pytest.fail("the session did not stop"))
    monkeypatch.setattr(session, "report_status", lambda state, reason: reports.append((state, reason)))
    session.execute_programs({"run": serialise(run), "plan": serialise(plan_network(run.network, run.tcp))}, tmp_path)
    ((state, reason),) = reports
    assert state == "failed" and "processing.per_message" in reason and "unset TESTBED_KERNEL" in reason
