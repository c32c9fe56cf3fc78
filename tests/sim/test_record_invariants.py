"""Simulated runs have consistent records and end with an answer, however they stop."""

import pandas as pd
import pytest

import testbed as tb
from testbed.record.tables import write_rows
from tests.support.generated_experiments import STOPS, check_experiment, generate_experiment, list_cases

pytestmark = pytest.mark.exhaustive


@pytest.mark.parametrize("number", list_cases(len(STOPS)))
def test_generated_experiment_ends_with_a_report(number, tmp_path):
    check_experiment(generate_experiment(number, "sim"), tmp_path)


@pytest.mark.parametrize("number", range(1000, 1000 + len(STOPS)))
def test_generated_experiment_has_consistent_records(number, tmp_path):
    check_experiment(generate_experiment(number, "sim"), tmp_path, report=False)


def test_target_met_at_a_reading_while_messages_are_in_flight(tmp_path):
    experiment = {
        "name": "counters",
        "network": {
            "sites": {"a": {"hosts": ["server", "w1"]}, "b": {"hosts": ["w2"]}, "c": {"hosts": ["w3"]}},
            "links": [
                {"between": ["a", "b"], "bandwidth": "50 Mbit/s", "rtt": "40 ms"},
                {"between": ["a", "c"], "bandwidth": "20 Mbit/s", "rtt": "230 ms"},
            ],
            "server": "server",
        },
        "workload": {"data": "digits", "model": "mlp", "batch_size": 8, "lr": 0.2, "payload": "301 kB"},
        "compute": {"step": "300 ms", "slowdown": {"w3": 2}},
        "algorithms": [{"netmax": {"solver": "grid"}}],  # one seed meets the target at the reading of 18 s
        "horizon": {"time": "60 s", "evaluate_every": "3 s", "target": "60%", "until_target": True},
        "engine": "sim",
        "seeds": [1, 2, 3],
    }
    check_experiment(experiment, tmp_path, report=False)
    expected = tb.load(tmp_path / "counters")

    # Earlier versions stored a later reading under an earlier time.
    for path in tmp_path.glob("counters/*/seed=*/links.parquet"):
        links = pd.read_parquet(path)
        misplaced = links[links["time"] == links["time"].max()].copy()
        misplaced["time"] -= 1
        misplaced.loc[misplaced["port"] == "a>c", "bytes"] += 50_000
        write_rows(path, "links", pd.concat([links, misplaced]).to_dict("records"))
    stored = tb.load(tmp_path / "counters")
    assert len(stored.links) > len(expected.links)
    assert stored.answer == expected.answer
    assert "NetMax" in stored.explanation
