"""What the answer of simulated experiments says about tuning and about sites that train alone."""

import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import yaml

import testbed as tb
from testbed.analysis.comparison import Comparison
from tests.support.cli import call_without_report, run_without_report

SECTIONS = {
    "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "20 Mbit/s", "rtt": "20 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1},
    "compute": {"step": "100 ms"},
    "algorithms": ["ssgd"],
    "horizon": {"time": "3 s", "evaluate_every": "0.5 s", "target": "99%"},
    "engine": "sim",
}


def run(directory: Path, *options: str, **sections: object) -> tuple[str, str]:
    """Run the command, and return what it printed before and after the training."""
    (directory / "x.yaml").write_text(yaml.safe_dump(SECTIONS | sections))
    result = run_without_report(directory, "x.yaml", "--jobs", "1", *options)
    assert result.returncode == 0, result.stderr
    return result.stderr, result.stdout


@pytest.mark.slow
def test_grid_prints_its_selection_and_a_wider_list_that_can_be_pasted(tmp_path: Path) -> None:
    tune = {"lr": [0.0001, 0.001, 0.01]}
    before, after = run(tmp_path, tune=tune)
    assert "edge" not in before and "Tuning selected {lr: 0.01} for SSGD." in after
    (line,) = re.findall(r'Warning: .*edge of the search: lr 0.01 \(SSGD\); .* file, set "(.*)" under tune\.\n', after)
    assert line == "lr: [0.0001, 0.001, 0.01, 0.1, 1]"
    assert "edge of the search" in str(tb.load(tmp_path / "results/x"))
    _, after = run(tmp_path, tune=yaml.safe_load(line))
    assert "{lr: 0.01}" not in after and "lr 0.01 (SSGD)" not in after


@pytest.mark.slow
def test_only_warnings_that_call_for_a_restart_precede_training(tmp_path: Path) -> None:
    before, after = run(tmp_path, algorithms=["ssgd", "fedavg"], failure_timeout="9 s")
    assert "failure_timeout is ignored" in before and "untuned" not in before
    assert after.count("failure_timeout is ignored") == after.count("tune: {trials: 12}") == 1
    assert "Limited by" in after and "of the time" not in after and "Simulated times" in after
    _, verbose = run(tmp_path, "--verbose", algorithms=["ssgd", "fedavg"], failure_timeout="9 s")
    assert re.search(r"SSGD (waits|is limited by)", verbose)


def simulate_sites(directory: Path, **horizon: object) -> tb.Results:
    rng = np.random.default_rng(0)
    (directory / "data").mkdir()
    for site in ("oslo", "lima"):
        table = pd.DataFrame(rng.normal(size=(300, 4)), columns=list("abcd"))
        table.assign(y=(table["a"] + table["b"] > 0).astype(int)).to_csv(directory / f"data/{site}.csv", index=False)
    network = {
        "sites": {"oslo": {"hosts": ["server", "w1"]}, "lima": {"hosts": ["w2"]}},
        "links": [{"between": ["oslo", "lima"], "bandwidth": "10 Mbit/s", "rtt": "400 ms"}],
        "server": "server",
    }
    workload = SECTIONS["workload"] | {"data": {"files": str(directory / "data/*.csv"), "label": "y"}}
    experiment = SECTIONS | {"name": "x", "network": network, "workload": workload, "algorithms": ["ssgd", "local"]}
    experiment["horizon"] = {"time": "10 s", "evaluate_every": "0.2 s", "target": "90%", **horizon}
    return call_without_report(tb.run, experiment, results=directory, jobs=1, progress=False)


def find_sites_note(results: tb.Results):
    (note,) = (caveat for caveat in Comparison(results.records).caveats if caveat.kind == "sites")
    return note


@pytest.mark.parametrize(("key", "value"), [("until_target", True), ("rounds", 10)])
@pytest.mark.slow
def test_sites_have_no_scores_if_the_control_ended_first(key: str, value: object, tmp_path: Path) -> None:
    """The control takes a step in 0.1 s, and SSGD in 0.5 s."""
    results = simulate_sites(tmp_path, **{key: value})
    note = find_sites_note(results)
    assert "oslo" not in note.text and f"horizon.{key}" in note.action
    assert str(note) in str(results)
