"""Step times without a dataset, and durations and costs, against arithmetic."""

import math
import re
from pathlib import Path

import pandas as pd
import pytest

import testbed as tb
from testbed.analysis.measures.cost.job_cost import count_devices
from testbed.analysis.quantities import format_amount, format_job_duration, format_volume
from testbed.errors import UserError
from testbed.record.annotations.pricing import read_pricing
from testbed.record.spec_diff import diff_specs
from testbed.runner.loading import read_document
from testbed.runner.reporting.report_files import plot_cost
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.spec.model_size import list_assumed_shapes
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.yaml_loader import Document
from testbed.tools.dashboard.overview import ResultIndex
from testbed.tools.trackers.tracked_run import flatten_spec
from tests.regression.cases import merge
from tests.support.cli import call_without_report

pytestmark = pytest.mark.exhaustive

LAN = {"bandwidth": "1000 Gbit/s", "delay": "1 us"}
PLAN = {
    "network": {
        "sites": {"a": {"hosts": ["ps", "w1", "w2"], "lan": LAN}, "b": {"hosts": ["w3", "w4"], "lan": LAN}},
        "links": [{"between": ["a", "b"], "bandwidth": "1 Gbit/s", "rtt": "1 ms"}],
        "server": "ps",
    },
    "workload": {"parameters": "1B", "precision": "bf16"},
    "compute": {"step": "2 s", "devices": 8},
    "algorithms": ["allreduce"],
    "total_steps": "36k",
    "prices": {"device_hour": 2, "gb_between_sites": 0.05, "currency": "EUR"},
}
TRAINING = {
    "engine": "sim",
    "workload": {
        "parameters": None,
        "precision": None,
        "data": "digits",
        "model": "softmax",
        "batch_size": 32,
        "lr": 0.5,
    },
    "horizon": {"time": "100 s", "evaluate_every": "1 s", "target": "70%"},
    "total_steps": None,
}
GOODPUT = 1e9 / 8 * 1448 / 1514
"""Bytes per second between the sites."""


def read(change: dict):
    return read_document(Document("x.yaml", merge(PLAN, change)), Path("x.yaml"))


def run(directory: Path, change: dict) -> tb.Results:
    return call_without_report(tb.run, tb.Experiment("plan", **merge(PLAN, change)), results=directory, jobs=1)


@pytest.fixture(scope="module")
def timed(tmp_path_factory: pytest.TempPathFactory) -> tb.Results:
    algorithms = [
        "allreduce",
        "local",
        {"fedavg": {"local_steps": 10}},
        {"diloco": {"local_steps": 20, "bits": 4}},
        {"streaming_diloco": {"local_steps": 40, "delay": 10}},
    ]
    experiment = tb.Experiment("plan", **PLAN | {"algorithms": algorithms})
    return tb.run(experiment, results=tmp_path_factory.mktemp("timed"), jobs=1)


@pytest.mark.parametrize(
    ("label", "step", "gigabytes"),
    [
        # Two hops cross, each with 2 * 3/4 of the model. Their senders compute during the last of 24 pieces.
        ("allreduce", 2 + 3e9 * 23 / 24 / GOODPUT, 2 * 3),
        ("local", 2, 0),
        ("fedavg", 2 + 8e9 / GOODPUT / 10, 8 / 10),  # two downloads, then two uploads
        ("streaming_diloco", 2, 2 * 3 / 40),  # 20 s of steps hide each transfer of 13 s
        # Shards of 250M values cross 8 times in the all-to-all, and 6 times in the ring.
        ("diloco", 2 + 7 * 0.126e9 / GOODPUT / 20, 14 * 0.25 * (0.5 + 4 / 1024) / 20),
    ],
)
def test_totals_match_arithmetic(timed: tb.Results, label: str, step: float, gigabytes: float) -> None:
    row = timed.cost.set_index("algorithm").loc[label]
    assert row["duration"] == pytest.approx(36_000 * step, rel=0.03)
    assert row["gb_between_sites"] == pytest.approx(36_000 * gigabytes, rel=1e-3)
    assert row["step_compute"] == pytest.approx(2)
    assert row["cost"] == pytest.approx(32 * 10 * row["step_time"] * 2 + row["gb_between_sites"] * 0.05)


def test_outputs_agree_and_name_no_dataset(timed: tb.Results) -> None:
    page = (timed.folder / "report.html").read_text().partition("<script")[0]
    page = re.sub(r"base64,[^\"]+", "", page)
    for text in (page, " ".join(str(timed).split())):
        assert "36,000 steps take 20 h and cost 1,550 EUR" in text  # 640 device-hours and 5,400 GB
        assert "Traffic assumes a ring" in text and "Equal steps do not mean equal accuracy" in text
        assert not re.findall(r"digits|\bmlp\b|[Uu]ntuned|harder target", text)
    assert timed.metrics.empty and timed.classes.empty
    assert list(pd.read_csv(timed.folder / "cost.csv")["cost"]) == pytest.approx(list(timed.summary["cost"]))
    assert list(tb.load(timed.folder).cost["cost"]) == list(timed.cost["cost"])


def test_cost_to_target_needs_no_new_runs(tmp_path: Path) -> None:
    change = TRAINING | {"workload": TRAINING["workload"] | {"payload": "10 MB", "scale": 0.1}, "algorithms": ["ssgd"]}
    assert run(tmp_path, change | {"prices": None}).cost.empty
    done = tmp_path / "plan" / "ssgd" / "seed=1" / "DONE"
    written = done.stat().st_mtime_ns
    results = run(tmp_path, change)
    (row,) = results.summary.to_dict("records")
    rounds = results.metrics.loc[results.metrics["accuracy"] >= 0.7, "version"].min()
    gigabytes = 4 * rounds * 0.01  # the first model is not sent, and the next leaves at the instant of the evaluation
    assert row["gb_between_sites"] == pytest.approx(gigabytes, rel=1e-3)
    assert row["cost"] == pytest.approx(32 * row["time"] / 3600 * 2 + gigabytes * 0.05, rel=1e-3)
    assert done.stat().st_mtime_ns == written


def test_too_short_a_run_has_no_price(tmp_path: Path) -> None:
    results = run(tmp_path, {"horizon": {"time": "40 s"}})
    assert results.answer == "No step was timed." and "increase horizon.time" in " ".join(str(results).split())
    assert list(results.cost["cost"]) == [math.inf]


def test_dashboard_answers_a_bandwidth_sweep(tmp_path: Path) -> None:
    matrix = {"network.links[0].bandwidth": ["1 Gbit/s", "4 Gbit/s"]}
    run(tmp_path, {"algorithms": [{"diloco": {"local_steps": 70}}], "matrix": matrix})
    index = ResultIndex(tmp_path)
    list(index.read(tmp_path / "plan"))  # waits for the summaries
    (card,) = index.build_cards(tmp_path)
    index.close()
    # 23/24 of 3 GB and their headers take a ninth of 140 s at this rate.
    assert card.headline.startswith("DiLoCo reaches 90% compute utilisation at 1.5 Gbit/s.")
    assert card.charts[0].title == "Compute utilisation (%)" and "1B parameters in bf16 (2 GB)" in card.caption


@pytest.mark.parametrize("count", ["1.5B", "1500M", "1.5 billion", 1.5e9, "1.5e9", 1_500_000_000, "1,500,000,000"])
def test_parameter_counts(count: object) -> None:
    assert read({"workload": {"parameters": count, "precision": "float32"}}).runs[0].workload.payload == 6e9


@pytest.mark.parametrize("count", [100_000, 124_439_809, 10**12])
def test_assumed_shapes_hold_all_parameters(count: int) -> None:
    assert sum(map(math.prod, list_assumed_shapes(count))) == count


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (TRAINING | {"workload": TRAINING["workload"] | {"payload": "1B"}}, "{parameters: 1B, precision: bf16}"),
        (TRAINING | {"total_steps": 5}, "priced up to their target"),
        ({"total_steps": None}, "the length of the job is unknown"),
        ({"total_steps": 1.5}, "whole number"),
        ({"prices": {"device_hour": -1}}, "prices.device_hour"),
        ({"workload": {"parameters": "4 GB"}}, "a parameter count"),
        ({"workload": {"precision": None}}, "precision: bf16"),
        ({"workload": {"lr": 0.1}}, "workload.lr: does not apply"),
        ({"workload": {"data": "digits"}}, "replaces the dataset"),
        ({"horizon": {"target": "90%"}}, "horizon.target: does not apply"),
        ({"horizon": {"time": 5}}, "horizon.time"),
        ({"algorithms": ["hermes"]}, "depend on the data"),
        ({"algorithms": [{"diloco": {"synchronous_steps": 9}}]}, "would be timed instead"),
        ({"failures": {"w1": "1 h"}}, "the period to average over"),
    ],
)
def test_invalid_input_gets_one_message(change: dict, message: str) -> None:
    with pytest.raises(SpecError) as caught:
        read(change)
    (line,) = str(caught.value).splitlines()
    assert message in line


def test_devices_of_a_launcher_are_counted() -> None:
    program = {"run": "torchrun --nproc-per-node=4 a.py", "on": ["w1", "w3"], "timing_only": True}
    sweep = read({"workload": None, "algorithms": None, "compute": {"devices": None}, "programs": [program]})
    assert count_devices(sweep.runs[0]) == 8


@pytest.mark.parametrize("text", ["[", "[]", '{"total_steps": -1}', '{"prices": {"device_hour": "a"}}'])
def test_corrupt_prices_are_reported(tmp_path: Path, text: str) -> None:
    (tmp_path / "prices.json").write_text(text)
    with pytest.raises(UserError, match="corrupt"):
        read_pricing(tmp_path)


def test_formats() -> None:
    assert [format_amount(value) for value in (0, 0.00004126, 10, 99.99, 1234.4)] == [
        "0",
        "0.0000413",
        "10",
        "100",
        "1,234",
    ]
    assert [format_job_duration(time) for time in (95, 1800, 9000, 216_000)] == ["95 s", "30 min", "2.5 h", "2.5 days"]
    assert [format_volume(size) for size in (0, 999.9e9, 2.5e15)] == ["0 MB", "1 TB", "2.5 PB"]


def test_short_run_of_irregular_rounds_warns(timed: tb.Results, tmp_path: Path) -> None:
    sampled = run(tmp_path, {"algorithms": [{"fedavg": {"fraction": 0.5}}], "workload": {"parameters": "100k"}})
    assert "rounds of FedAvg may differ" in str(sampled)
    assert "may differ" not in str(timed)


def test_no_output_names_the_stand_in_task(timed: tb.Results) -> None:
    parameters = flatten_spec(read({}).runs[0])
    assert parameters["workload.parameters"] == 10**9
    assert not {"workload.data", "workload.model", "workload.lr"} & parameters.keys()
    assert "workload.model: unset -> softmax" in diff_specs(read({}).runs[0], read(TRAINING).runs[0])
    outputs = [path for path in timed.folder.rglob("*") if path.suffix in (".html", ".csv", ".yaml", ".md", ".tex")]
    assert len(outputs) > 5
    for path in outputs:
        text = re.sub(r"(?s)<script.*?</script>|base64,[^\"]*", "", path.read_text())
        assert not re.findall(r".{0,40}\b(?:digits|mlp|lr:? 0\.001)\b", text), path


def test_cost_figure_has_each_estimate_for_ddp_once(tmp_path: Path) -> None:
    """Stock NCCL ignores the experiment's socket buffers, but not its bandwidth."""
    matrix = {"network.bandwidth": ["1 Gbit/s", "2 Gbit/s"], "network.tcp.buffer": ["100 MB", "200 MB"]}
    sweep = compare_directory(run(tmp_path, {"matrix": matrix}).folder)
    figure = plot_cost(sweep.sweep, [results for _, results in sweep.configs])
    labels = [label.get_text() for label in figure.axes[0].get_yticklabels()]
    assert len(set(labels)) == len(labels) == 6
    assert labels[4:] == ["DDP with stock NCCL, 1 Gbit/s", "DDP with stock NCCL, 2 Gbit/s"]
