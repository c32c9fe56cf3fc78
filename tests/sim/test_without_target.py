"""Experiments without a target, from the file to every output."""

import html
import json
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import testbed as tb
from testbed.analysis.text.latex import escape_latex
from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from tests.support.cli import SKIP_REPORT, print_comparison, run_cli, run_without_report
from tests.support.web_server import read_loaded, serve_results

FILE = {
    "network": {
        "sites": {"a": {"hosts": ["server", "w1", "w2"]}, "b": {"hosts": ["w3", "w4"]}},
        "links": [{"between": ["a", "b"], "bandwidth": "20 Mbit/s", "rtt": "40 ms"}],
        "server": "server",
    },
    "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.2},
    "compute": {"step": "50 ms"},
    "algorithms": ["fedavg", "adpsgd"],
    "fair": True,
    "horizon": {"time": "3 s", "evaluate_every": "0.5 s"},
    "engine": "sim",
}
NUM_SAMPLES = 1438
"""Size of the training set of the digits."""
SHOWS_MISSING_TARGET = re.compile(r"\binf\b|\bnan\b|Infinity|(?:to|target|reach(?:es)?) none|Time to|target missed")
SITE_SERVERS = """
from itertools import count
from testbed.api import Algorithm

class SiteServers(Algorithm):
    roles = site_roles = ("mirror",)

    async def mirror(self, node):
        model = node.initial_model()
        for version in count(1):
            await node.broadcast(node.sites[node.rank], "model", model)
            messages = await node.gather("update", node.sites[node.rank])
            model = sum(message.vector for message in messages) / len(messages)
            node.snapshot(model, version)

    async def worker(self, node):
        while True:
            message = await node.recv("model")
            await node.send(message.sender, "update", await node.train(message.vector, steps=5))
"""


def write(directory: Path, name: str = "demo", **sections) -> Path:
    path = directory / f"{name}.yaml"
    path.write_text(json.dumps(FILE | sections))
    return path


def run(directory: Path, *arguments: str, **sections) -> str:
    """Run the experiment without a report, and return its output on one line."""
    result = run_without_report(directory, write(directory, **sections).name, *arguments)
    assert result.returncode == 0, result.stderr
    return " ".join((result.stdout + result.stderr).split())


def list_finished(directory: Path) -> dict[Path, int]:
    return {path: path.stat().st_mtime_ns for path in directory.rglob("DONE")}


def assert_valid_json(directory: Path) -> None:
    for path in directory.rglob("*.json"):
        json.loads(path.read_text(), parse_constant=lambda name, path=path: pytest.fail(f"{path} has {name}"))


def write_regression(directory: Path) -> dict:
    inputs = np.random.default_rng(0).normal(size=(400, 3))
    pd.DataFrame(inputs, columns=list("abc")).assign(y=inputs @ [1, 2, 3]).to_csv(directory / "rows.csv", index=False)
    return {"data": {"files": "rows.csv", "label": "y"}, "model": "mlp", "batch_size": 16, "lr": 0.02}


@pytest.mark.parametrize(
    ("is_regression", "metrics", "expected"),
    [(False, [], "accuracy"), (False, ["f1", "auc"], "f1"), (False, ["loss"], "loss"), (True, [], "loss"),
     (True, ["mae", "rmse"], "mae")],
)  # fmt: skip
def test_ranked_metric(tmp_path, is_regression, metrics, expected):
    workload = write_regression(tmp_path) if is_regression else FILE["workload"]
    (horizon,) = {
        run.horizon for run in read_experiment(write(tmp_path, workload=workload | {"metrics": metrics})).runs
    }
    assert (horizon.metric, horizon.has_target) == (expected, False)


def test_one_message_lists_every_key_that_needs_a_target(tmp_path):
    horizon = {"time": "3 s", "until_target": True, "evaluation": "adaptive"}
    file = write(tmp_path, horizon=horizon, seeds="auto", programs={"own": {"run": "true"}})
    with pytest.raises(UserError) as error:
        read_experiment(file)
    (message,) = str(error.value).splitlines()
    assert all(key in message for key in ("horizon.target", "programs", "seeds: auto", "until_target", "adaptive"))


@pytest.mark.slow
@pytest.mark.parametrize("command", ["what-if", "calibrate", "atlas"])
def test_commands_that_need_a_target_say_so(tmp_path, command):
    matrix = {"matrix": {"workload.lr": [0.1, 0.2]}} if command == "atlas" else {}
    result = run_cli(tmp_path, command, write(tmp_path, **matrix).name)
    assert result.returncode == 2
    assert "add horizon.target" in result.stderr
    assert not list_finished(tmp_path)


def test_answer_agrees_with_the_recorded_tables(tmp_path):
    output = run(tmp_path, horizon={"epochs": 2})
    results = tb.load(tmp_path / "results" / "demo")
    summary = results.summary.set_index("algorithm")
    scored = results.metrics[results.metrics["node"].isin(["server", "(mean)"])].groupby("algorithm").last()
    assert summary["final"].to_dict() == scored["accuracy"].to_dict()
    assert results.ranking == list(scored["accuracy"].sort_values(ascending=False).index)
    assert summary["epochs_completed"].to_dict() == pytest.approx((scored["samples"] / NUM_SAMPLES).to_dict())

    messages = results.messages
    is_remote = messages["source"].isin(["w3", "w4"]) != messages["target"].isin(["w3", "w4"])
    assert summary["total_bytes"].to_dict() == messages.groupby("algorithm")["bytes"].sum().to_dict()
    between_sites = messages[is_remote].groupby("algorithm")["bytes"].sum()
    assert summary["total_bytes_between_sites"].to_dict() == between_sites.to_dict()
    assert summary["time_taken"].to_dict() == pytest.approx(scored["time"].to_dict(), abs=0.1)

    winner = results.styles.set_index("algorithm")["name"][results.ranking[0]]
    assert f"After 2 to {scored['samples'].max() / NUM_SAMPLES:.3g} epochs, {winner} has" in output
    assert "Algorithm Accuracy Own model Epochs Time Traffic" in output
    assert all(step in output for step in ("Tune the algorithms", "seeds: 1..6", "Emulate the network"))
    assert results.leads["lead"].tolist() == pytest.approx([np.ptp(scored["accuracy"])])
    assert results.runs["time_to_target"].isna().all()


@pytest.mark.slow
@pytest.mark.parametrize(
    "case", ["regression", "tuned", *(pytest.param(case, marks=pytest.mark.draws) for case in ("time", "sweep"))]
)
def test_every_output_gives_the_answer_and_none_shows_a_target(tmp_path, case):
    sections = {
        "time": {"algorithms": ["fedavg", "adpsgd", "local"], "energy": {"computing": "10 W", "waiting": "3 W"}},
        "regression": {"workload": write_regression(tmp_path), "horizon": {"epochs": 3}},
        "sweep": {
            "matrix": {"workload.lr": [0.05, 0.2]},
            "horizon": {"rounds": 4},
            "algorithms": ["fedavg", "fedprox"],
        },
        "tuned": {"tune": {"trials": 2}},
    }[case]
    texts = {"run": run(tmp_path, seeds=[1, 2], **sections)}
    report = run_cli(tmp_path, "report", "demo.yaml", "--paper", "--verbose")
    assert (report.returncode, report.stderr) == (0, "")
    root = tmp_path / "results" / "demo"
    results = tb.load(root)
    assert not [
        caveat for _, item in results._comparison.sweep.configs for caveat in item.caveats if caveat.kind == "analysis"
    ]
    answer = results.answer.partition(". ")[0].removesuffix(".")
    assert answer.startswith("After ")

    with serve_results(tmp_path / "results") as address:
        pages = {"dashboard": read_loaded(f"{address}demo/"), "report.html": (root / "report.html").read_text()}
    for name, page in pages.items():
        texts[name] = html.unescape(re.sub(r"<(script|style)\b.*?</\1>|<[^>]*>", " ", page, flags=re.DOTALL))
    texts |= {"report": report.stdout, "python": str(results), "setup.txt": (root / "paper" / "setup.txt").read_text()}
    for name, text in texts.items():
        assert answer in " ".join(text.split()), name
    article = (root / "paper" / "results.tex").read_text()
    assert escape_latex(answer) in article
    for outcome in results.summary["outcome"]:
        assert escape_latex(outcome) in article.partition("tabular")[2]

    for suffix in ("txt", "md", "tex", "csv", "yaml"):
        texts |= {str(path): path.read_text() for path in root.rglob(f"*.{suffix}")}
    assert {name: match[0] for name, text in texts.items() if (match := SHOWS_MISSING_TARGET.search(text))} == {}
    assert_valid_json(root)


@pytest.mark.slow
def test_adding_and_removing_a_target_repeats_nothing(tmp_path):
    answer = run(tmp_path)
    finished = list_finished(tmp_path)
    retargeted = print_comparison(tmp_path, "demo.yaml", "--target", "60%").stdout.strip().splitlines()[0]
    assert "60%" in retargeted
    for target, expected in (("60%", retargeted), ({"loss": 1.5}, "loss 1.5"), ("100%", "No algorithm reaches 100%")):
        assert expected in run(tmp_path, horizon=FILE["horizon"] | {"target": target})
        assert tb.load(tmp_path / "results" / "demo").records.horizon.has_target
        assert run(tmp_path).partition("After 3 s")[2][:200] == answer.partition("After 3 s")[2][:200]
        assert tb.load(tmp_path / "results" / "demo").answer.startswith("After 3 s")
    assert list_finished(tmp_path) == finished


@pytest.mark.slow
def test_tuning_selects_by_the_last_scores_and_conflicts_with_a_new_target(tmp_path):
    sections = {"tune": {"lr": [0.001, 0.2]}, "algorithms": ["fedavg"]}
    assert "Tuning selected {lr: 0.2}" in run(tmp_path, **sections)
    write(tmp_path, horizon=FILE["horizon"] | {"target": "60%"}, **sections)
    result = run_without_report(tmp_path, "demo.yaml")
    assert result.returncode == 2
    assert all(text in result.stderr for text in ("horizon.target: none -> 60%", "--replace", "--target 60%"))
    assert "tune.target" not in result.stderr
    assert "FedAvg reaches 60%" in print_comparison(tmp_path, "results/demo", "--target", "60%").stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("algorithms", "horizon", "budget", "warning"),
    [
        (["fedavg", "ssgd"], {"rounds": 5}, "5 rounds", "FedAvg processes 10x as many samples as SSGD"),
        (["fedavg", "fedprox"], {"rounds": 5}, "5 rounds", ""),
        (["fedavg", "ssgd"], {"rounds": 10, "time": "3 s"}, "3 s or 10 rounds", "horizon.time for FedAvg"),
        (["fedavg", "ssgd"], {"rounds": 1000, "time": "3 s"}, "3 s,", ""),
        (["fedavg", "ssgd"], {"rounds": 1000, "epochs": 1}, "1 to 1.", ""),
        ([{"fedavg": {"local_steps": 100}}, "ssgd"], {"epochs": 1}, "1 to 4.", "FedAvg processes 4.3x as many"),
    ],
)
def test_unequal_budgets_get_one_warning(tmp_path, algorithms, horizon, budget, warning):
    assert f"After {budget}" in run(tmp_path, algorithms=algorithms, horizon=horizon)
    caveats = tb.load(tmp_path / "results" / "demo")._comparison.sweep.caveats
    assert [warning in caveat.text for caveat in caveats if caveat.kind == "limit"] == [True] * bool(warning)


@pytest.mark.slow
def test_stalled_run_keeps_its_score_and_is_no_other_limit(tmp_path):
    sections = {"algorithms": ["allreduce", "adpsgd"], "failures": {"w2": {"at": "1 s"}}}
    output = run(tmp_path, horizon={"time": "20 s", "rounds": 40}, **sections)
    results = tb.load(tmp_path / "results" / "demo")
    assert results.answer.startswith("After 40 rounds,") and "AllReduce stalled at" in results.answer
    assert "different limits" not in output
    last = results.scores.groupby("algorithm")["score"].last()
    assert results.ranking == list(last.sort_values(ascending=False).index)


@pytest.mark.slow
@pytest.mark.parametrize("target", [{}, {"target": "50%"}])
def test_narrow_terminal_keeps_every_value_on_its_row(tmp_path, target):
    run(tmp_path, algorithms=["ssgd", "hips", "adpsgd"], seeds=[1, 2], horizon={"epochs": 2, **target})
    rows = {}
    for width in ("80", "200"):
        lines = run_cli(tmp_path, "report", "demo.yaml", COLUMNS=width, **{SKIP_REPORT: "1"}).stdout.splitlines()
        rows[width] = " ".join(next(line for line in lines if line.startswith("HiPS  ")).split())
    assert rows["80"].count("MB") == 2
    wide, narrow = (rows[width].replace(" s ", " ") for width in ("200", "80"))  # an interval may lose its unit
    assert wide.startswith(narrow)


@pytest.mark.slow
@pytest.mark.parametrize("until_target", [False, True])
def test_papers_with_a_target_give_the_final_score_of_whole_runs(tmp_path, until_target):
    output = run(tmp_path, horizon=FILE["horizon"] | {"target": "50%", "until_target": until_target})
    assert run_cli(tmp_path, "report", "demo.yaml", "--main-only").returncode == 0
    root = tmp_path / "results" / "demo"
    article = (root / "paper" / "results.tex").read_text()
    final = tb.load(root).summary.set_index("algorithm")["final"]["adpsgd"]
    assert (escape_latex(f"{final:.1%}") in article.partition("tabular")[2]) is not until_target
    assert ("Accuracy Own model" in output) is not until_target


@pytest.mark.slow
def test_hierarchical_algorithms(tmp_path):
    (tmp_path / "site_servers.py").write_text(SITE_SERVERS)
    output = run(tmp_path, algorithms=["./site_servers.py", "hips", "halos", "ssgd"])
    assert "Traffic Between sites" in output
    caveats = tb.load(tmp_path / "results" / "demo")._comparison.sweep.caveats
    assert [caveat.subject for caveat in caveats if caveat.kind == "servers"] == [("site_servers",)]
