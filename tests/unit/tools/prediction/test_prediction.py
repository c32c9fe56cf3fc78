"""The comparison of real runs with their prediction."""

import json
from dataclasses import replace

import pytest

from testbed.record.results import load_results
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.spec.serialisation import serialise
from testbed.terminal.console import render_plain
from testbed.tools.prediction.errors import Times, list_leads, list_rows
from testbed.tools.prediction.pairing import pair_runs
from testbed.tools.prediction.show import show_predictions
from testbed.tools.prediction.text import build_table, describe_ranking, describe_rankings
from tests.support.result_factory import FakeRun, build_star

NEVER = None


def write(results, engine, times, seed=1, network=None):
    """Write runs that reach the target in their second round, at the given times, and end a fourth at 100 s."""
    experiment = "demo" if engine == "virtual" else f"demo-{engine}"
    for label, time in times.items():
        score = 0.7 if time is NEVER else 0.9
        curve = [(1.0, 0.1), (time or 50.0, score), (90.0, score), (100.0 if engine == "hosts" else 96.0, score)]
        FakeRun(label, seed, curve, experiment=experiment, engine=engine).write(results, network)


def pair(results):
    return pair_runs(load_results(results, "demo-hosts"), results, "demo", "")


def test_table_has_the_errors_of_the_seeds_that_both_have(tmp_path):
    write(tmp_path, "virtual", {"fedavg": 20.0, "ssgd": 66.0})
    write(tmp_path, "virtual", {"fedavg": 80.0, "ssgd": 80.0}, seed=2)
    write(tmp_path, "sim", {"fedavg": 5.0, "ssgd": 5.0})
    write(tmp_path, "hosts", {"fedavg": 25.0, "ssgd": NEVER, "asgd": 10.0})
    pairing, mismatches = pair(tmp_path)
    assert (pairing.engine, mismatches) == ("virtual", [])
    lines = render_plain(build_table(list_rows(pairing), "80%")).splitlines()
    assert [" ".join(line.split()) for line in lines[2:]] == [
        "FedAvg 24 s 25 s -4.0% 20 s 25 s -20.0%",
        "SSGD 24 s 25 s -4.0% 66 s > 120 s",
    ]


@pytest.mark.parametrize(
    ("predicted", "real", "verdict"),
    [
        ((10, 20, 30), (15, 40, NEVER), "The ranking held."),
        ((10, 11, 30), (11, 10, 30), "The ranking held."),  # within the evaluation interval of 2 s
        ((10, 20, 30), (10, 35, 30), "The ranking did not hold: against the prediction, ASGD beat SSGD."),
        ((10, 20, 30), (10, 30, 31), "no order was reversed, but there was no lead of SSGD over ASGD."),
        ((10, 20, 30), (NEVER, NEVER, NEVER), "The ranking was not confirmed"),
        ((NEVER, NEVER, NEVER), (10, 20, 30), "The ranking cannot be checked"),
    ],
)
def test_verdict_on_the_ranking(tmp_path, predicted, real, verdict):
    for engine, times in (("sim", predicted), ("hosts", real)):
        write(tmp_path, engine, dict(zip(("fedavg", "ssgd", "asgd"), times, strict=True)))
    assert verdict in describe_ranking(pair(tmp_path)[0])


def test_sweep_counts_the_rankings_that_held_and_names_the_others(tmp_path):
    pairings = []
    for name, real in (("a", 30.0), ("b", 5.0)):
        write(tmp_path / name, "sim", {"fedavg": 10.0, "ssgd": 20.0})
        write(tmp_path / name, "hosts", {"fedavg": 10.0, "ssgd": real})
        pairings.append(replace(pair(tmp_path / name)[0], configuration=name))
    assert describe_rankings(pairings) == [
        "The ranking held in 1 of 2 configurations.",
        "For b, the ranking did not hold: against the prediction, SSGD beat FedAvg.",
    ]


def test_prediction_for_another_network_is_not_compared(tmp_path, caplog):
    write(tmp_path, "virtual", {"fedavg": 20.0}, network=build_star((1e6, 100e6)))
    write(tmp_path, "hosts", {"fedavg": 25.0}, network=replace(build_star(), name="renamed"))
    show_predictions(compare_directory(tmp_path / "demo-hosts"), tmp_path, "demo")
    (warning,) = caplog.messages
    assert "is not compared: its settings differ (network" in warning
    assert not list(tmp_path.glob("demo-hosts/*.png"))


@pytest.mark.exhaustive
def test_figure_is_saved(tmp_path):
    write(tmp_path, "virtual", {"fedavg": 20.0, "ssgd": NEVER})
    write(tmp_path, "hosts", {"fedavg": 25.0, "ssgd": 60.0})
    show_predictions(compare_directory(tmp_path / "demo-hosts"), tmp_path, "demo")
    assert (tmp_path / "demo-hosts/predicted_and_real.png").read_bytes().startswith(b"\x89PNG")


def test_algorithms_whose_seeds_overlap_have_no_order_to_reverse(tmp_path):
    for seed, (first, second) in enumerate([(40, 58), (50, 42), (60, 54)]):
        write(tmp_path, "sim", {"adpsgd": first, "netmax": second}, seed)
        write(tmp_path, "hosts", {"adpsgd": second, "netmax": first}, seed)
    assert "cannot be checked" in describe_ranking(pair(tmp_path)[0])


def test_runs_with_fewer_models_are_paired_and_judged_at_their_interval(tmp_path):
    for engine, interval in (("sim", 2), ("hosts", 12)):
        for label, reached in (("adpsgd", 14), ("netmax", 26)):
            curve = [(time, 0.9 if time >= reached else 0.1) for time in range(0, 121, interval)]
            FakeRun(label, 1, curve, experiment=f"demo-{engine}", engine=engine).write(tmp_path)
    for (label, _), run in load_results(tmp_path, "demo-hosts").specs.items():
        observed = {"network": serialise(run.network), "tcp": serialise(run.tcp), "failures": [], "evaluate_every": 12}
        (tmp_path / "demo-hosts" / label / "seed=1/fidelity.json").write_text(json.dumps({"observed": observed}))
    pairing, mismatches = pair(tmp_path)
    assert mismatches == []
    assert [row.time_to_target for row in list_rows(pairing)] == [Times(24, 24), Times(36, 36)]
    assert list_leads(pairing.real) == list_leads(pairing.predicted) == set()
