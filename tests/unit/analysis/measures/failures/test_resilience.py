"""Tests for recovery times, lost work, update shares and the treatment of downtime by other measures."""

import math
from dataclasses import replace

import pytest

from testbed.analysis.comparison import summarise
from testbed.analysis.measures.cost.energy import build_energy_frame
from testbed.analysis.measures.failures.contributions import build_contribution_frame
from testbed.analysis.measures.failures.outages import compute_downtime_profile
from testbed.analysis.measures.failures.recovery import build_outage_frame
from testbed.spec.run import Failure
from testbed.spec.sections.power import Power
from tests.support.failure_runs import END, RoundLog
from tests.support.result_warnings import list_warnings

SURVIVORS = ("w0", "w1")


def get_workers(log):
    return build_contribution_frame(log.build()).set_index("worker")


def make_crash_and_restart(**options):
    """w2 crashes at 4.4 s after computing for 0.3 s, the round times out at 7 s, and w2 restarts at 9.5 s."""
    log = RoundLog(Failure("w2", 4.4, 5.1), **options).add_rounds(4).span("w2", "compute", 4.1, 4.4)
    log.note(4.45, "ps", "peer_lost", "w2").add_rounds(1, SURVIVORS, duration=3.0).add_rounds(3, SURVIVORS)
    return log.note(9.5, "w2", "restarted").note(10.1, "w2", "rejoined").add_rounds(10)


def test_outage_times():
    (row,) = build_outage_frame(make_crash_and_restart().build()).itertuples()
    assert (row.host, row.kind, row.start, row.end) == ("w2", "crash", 4.4, 9.5)
    assert (row.detection, row.recovery, row.rejoin) == pytest.approx((0.05, 2.6, 0.6))


def test_recovery_without_accepted_updates_ends_when_a_survivor_uses_a_new_model():
    assert build_outage_frame(make_crash_and_restart(counted=False).build())["recovery"].item() == pytest.approx(2.7)


def test_model_that_is_sent_again_to_a_restarted_worker_is_not_the_recovery():
    log = RoundLog(Failure("w2", 4.4), counted=False).add_rounds(4).add_rounds(2, SURVIVORS, duration=8.0)
    log.tables["messages"].append(("ps", "w1", "model", 4, 1000, 6.0, 6.1))
    log.span("w1", "compute", 6.1, 6.7)
    assert build_outage_frame(log.build())["recovery"].item() == pytest.approx(12.1 - 4.4)


def test_staleness_notes_count_as_accepted_updates():
    log = RoundLog(counted=False)
    for index, worker in enumerate(["w0", "w0", "w1", "w0"]):
        log.note(index, "ps", "staleness", worker, 1)
    assert get_workers(log)["share"].tolist() == [0.75, 0.25, 0.0]


@pytest.mark.parametrize(("counted", "resumed"), [(True, 8.0), (False, 8.1)])
def test_round_with_an_earlier_update_of_the_failed_worker_is_not_the_recovery(counted, resumed):
    log = RoundLog(Failure("w2", 4.9), counted=counted).add_rounds(5).add_rounds(5, SURVIVORS, duration=3.0)
    (row,) = build_outage_frame(log.build()).itertuples()
    assert (row.recovery, row.end) == pytest.approx((resumed - 4.9, math.inf))
    assert math.isnan(row.rejoin)


def test_stalled_run_never_recovers_and_loses_its_last_round():
    for counted in (True, False):
        log = RoundLog(Failure("w2", 5.0), counted=counted).add_rounds(5).block(SURVIVORS)
        assert build_outage_frame(log.build())["recovery"].item() == math.inf
        assert get_workers(log)["lost_work"].tolist() == pytest.approx([0.6, 0.6, 0.0])


def test_late_join_has_a_rejoin_time_only():
    log = RoundLog(Failure("w2", 0.0, 2.5)).add_rounds(3, SURVIVORS).note(3.1, "w2", "rejoined").add_rounds(17)
    (row,) = build_outage_frame(log.build()).itertuples()
    assert math.isnan(row.recovery)
    assert row.rejoin == pytest.approx(0.6)


@pytest.mark.parametrize("counted", [True, False])
def test_crash_loses_the_work_since_the_last_update(counted):
    workers = get_workers(make_crash_and_restart(counted=counted))
    assert workers["lost_work"].tolist() == pytest.approx([0.0, 0.0, 0.3])
    assert workers["compute"].tolist() == pytest.approx([18 * 0.6, 18 * 0.6, 14 * 0.6 + 0.3])
    assert workers["uptime"].tolist() == pytest.approx([END, END, END - 5.1])
    assert workers["share"].tolist() == pytest.approx([0.36, 0.36, 0.28] if counted else [math.nan] * 3, nan_ok=True)


def test_dropped_updates_are_lost_but_the_open_round_is_not():
    log = RoundLog().add_rounds(10, accepted=["w0"]).begin_round(["w0", "w1", "w2"])
    assert get_workers(log)["lost_work"].tolist() == pytest.approx([0.0, 6.0, 6.0])
    (warning,) = list_warnings(log.build())
    assert warning.startswith("FedAvg: 2 of 3 workers (w1 and w2) contributed none of the accepted updates")


def test_sampling_and_outages_explain_a_small_share():
    sampled = RoundLog().add_rounds(10, ["w0"]).add_rounds(10, ["w1"])
    dead = RoundLog(Failure("w2", 0.0)).add_rounds(20, SURVIVORS)
    assert not list_warnings(sampled.build()) + list_warnings(dead.build())
    # Uniform sampling would have selected w2 about 30 times.
    assert get_workers(RoundLog().add_rounds(45, SURVIVORS, duration=0.4))["ignored"].tolist() == [False, False, True]


def test_node_that_is_not_restarted_stays_down():
    log = RoundLog(Failure("w2", 4.0, 1.0)).add_rounds(4).add_rounds(16, SURVIVORS).note(5.0, "w2", "not_restarted")
    assert get_workers(log)["uptime"]["w2"] == 4.0
    (warning,) = list_warnings(log.build())
    assert warning.startswith("FedAvg: w2 stayed down after the host recovered")


def test_phases_exclude_downtime():
    log = RoundLog(Failure("w2", 4.0)).add_rounds(4).add_rounds(16, SURVIVORS)
    fractions = summarise(log.build()).algorithms[0].phase_fractions
    assert fractions == pytest.approx({"compute": 0.6, "transfer": 0.2, "wait": 0.2})


@pytest.mark.parametrize(("kind", "idle"), [("crash", 13.0), ("silent", 13.0), ("pause", 18.0)])
def test_host_draws_power_again_after_an_outage(kind, idle):
    log = RoundLog(Failure("w2", 2.0, 5.0, kind)).span("w2", "compute", 1.0, 8.0)
    results = replace(log.build(), power={"w2": Power(100.0, 10.0, 0.0, 0.0)})
    assert build_energy_frame(results)["energy"].item() == pytest.approx(2 * 100 + idle * 10)


def test_downtime_profile_averages_over_seeds():
    logs = RoundLog(Failure("w0", 0.0, 10.0), Failure("w1", 5.0)), RoundLog(seed=2), RoundLog(label="ssgd", seed=2)
    results = replace(logs[0].build(), specs={(log.spec.algorithm.label, log.spec.seed): log.spec for log in logs})
    profile = compute_downtime_profile(results, END)
    assert profile.counts[[50, 150, 300]].tolist() == pytest.approx([0.5, 1.0, 0.5])
    assert profile.label == "hosts down, mean over seeds: up to 1"


def test_warns_about_workers_that_are_ignored_only_after_an_outage():
    log = RoundLog(Failure("w2", 9.0, 0.5)).add_rounds(20, duration=0.5).add_rounds(40, accepted=["w2"], duration=0.2)
    assert not get_workers(log)["ignored"].any()
    (warning,) = [line for line in list_warnings(log.build()) if "accepted updates" in line]
    assert "2 of 3 workers (w0 and w1) contributed only 4.7% of the accepted updates after 9.5 s" in warning  # 2 of 43


def test_warns_about_lost_models_raised_timeouts_and_ended_tasks():
    log = RoundLog(Failure("w2", 4.4, 5.1)).add_rounds(20).note(0.05, "w1", "from_scratch")  # before any training
    log.note(4.5, "w0", "task_ended", "w2")
    assert not [line for line in list_warnings(log.build()) if "initial model" in line or "background" in line]
    log.note(9.6, "w2", "from_scratch").note(12, "w0", "timeout_raised", value=4).note(
        15, "w0", "timeout_raised", value=8
    )
    log.spec = replace(log.spec, algorithm=replace(log.spec.algorithm, file="/mine.py"))
    text = "\n".join(list_warnings(log.build()))
    assert "restarted from the initial model at 9.6 s" in text and "the timeout was raised to 8 s" in text
    assert "a PeerLostError ended a background task on w0" in text
