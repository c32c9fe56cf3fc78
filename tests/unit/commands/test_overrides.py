"""Tests for `--set` and `--name`, built-in experiments, and the spelling of matrix axes."""

import json
import re
from pathlib import Path

import pandas as pd
import pytest

import testbed as tb
from testbed.errors import UserError
from testbed.paths import EXPERIMENTS
from testbed.record.provenance.invocation import read_command
from testbed.runner.loading import find_builtin_experiment, install_builtin_datasets, read_experiment
from testbed.runner.validation.settings_checks import find_settings_caveats
from testbed.spec.loader.sweep import Sweep
from testbed.workload.datasets import fashion_mnist
from tests.support.cli import print_comparison, run_cli, run_without_report

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [SSGD, {fedavg: {local_steps: 2}}]
horizon: {time: 2 s, evaluate_every: 0.5 s, target: 0.5}
"""


def read(tmp_path: Path, *settings: str, text: str = EXPERIMENT, name: str | None = None) -> Sweep:
    (tmp_path / "x.yaml").write_text(text)
    return read_experiment(tmp_path / "x.yaml", settings=settings, name=name)


def test_settings_equal_an_edited_file(tmp_path: Path) -> None:
    settings = (
        "workload.lr=0.2", "workload.batch_size=8", "network.links.bandwidth = 5 Mbit/s", "seeds=1..2",
        "algorithms.FedAvg.local_steps=5", "algorithms.ssgd.lr=0.3", "sim.slow_start=false",
    )  # fmt: skip
    edited = EXPERIMENT.replace("16, lr: 0.1", "8, lr: 0.2").replace("10 Mbit", "5 Mbit").replace("ps: 2", "ps: 5")
    edited = edited.replace("SSGD", "{ssgd: {lr: 0.3}}") + "seeds: [1, 2]\nsim: {slow_start: false}\nname: y"
    assert read(tmp_path, *settings, name="y").runs == read(tmp_path, text=edited).runs


ADAM = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1, optimizer: adam, optimizer_options: {eps: 0.5}}
compute: {step: 20 ms}
algorithms: [{fedavg: {optimizer_options: {amsgrad: true}}}, {use: fedavg, label: fedavg.1}, fedprox]
horizon: {time: 2 s, evaluate_every: 0.5 s, target: 0.5}
"""


@pytest.mark.parametrize("key", ["optimizer_options", "optimiser_options"])
@pytest.mark.parametrize(("setting", "old", "new"), [
    ("algorithms.FedAvg.{}.eps=0.25", "amsgrad: true", "amsgrad: true, eps: 0.25"),
    ("algorithms[0].fedavg.{}.eps=0.25", "amsgrad: true", "amsgrad: true, eps: 0.25"),
    ("algorithms.fedavg.{}={{eps: 0.25}}", "amsgrad: true", "eps: 0.25"),
    ("algorithms.fedavg.1.{}.eps=0.25", "fedavg.1", "fedavg.1, optimizer_options: {eps: 0.25}"),
    ("algorithms.fedprox.{}.eps=0.25", "fedprox", "{fedprox: {optimizer_options: {eps: 0.25}}}"),
    ("workload.{}.amsgrad=true", "eps: 0.5", "eps: 0.5, amsgrad: true"),
    ("workload.{}.eps=null", "eps: 0.5", ""),
    ("algorithms.fedavg.{}.amsgrad=null", "amsgrad: true", ""),
    ("algorithms.fedavg.{}=null", "optimizer_options: {amsgrad: true}", ""),
])  # fmt: skip
def test_sets_one_option_of_an_optimiser(tmp_path: Path, key: str, setting: str, old: str, new: str) -> None:
    edited = read(tmp_path, text=ADAM.replace(old, new))
    assert read(tmp_path, setting.format(key), text=ADAM).runs == edited.runs != read(tmp_path, text=ADAM).runs


@pytest.mark.parametrize("keys", ["optimizer_options.amsgrad: true", "optimizer_options: {amsgrad: true}"])
def test_setting_wins_over_a_dotted_key_of_an_entry(tmp_path: Path, keys: str) -> None:
    text = ADAM.replace("optimizer_options: {amsgrad: true}", f"{keys}, optimizer_options.eps: 0.125")
    run = read(tmp_path, "algorithms.fedavg.optimizer_options.eps=0.25", text=text).runs[0]
    assert json.loads(run.workload.optimiser_options) == {"amsgrad": True, "eps": 0.25}


@pytest.mark.parametrize("order", [1, -1])
def test_axis_of_a_section_keeps_the_axis_of_its_key(tmp_path: Path, order: int) -> None:
    network = "{preset: star, workers: 3, links: {bandwidth: 7 Mbit/s, rtt: 20 ms}}"
    axes = ["network.links.bandwidth: [1 Mbit/s, 2 Mbit/s]", f"network: {{three: {network}}}"]
    sweep = read(tmp_path, "algorithms=[ssgd]", text=f"{EXPERIMENT}matrix: {{{', '.join(axes[::order])}}}")
    networks = [run.network for run in sweep.runs]
    assert [(len(network.workers), network.links[0].forward.rate) for network in networks] == [(3, 1e6), (3, 2e6)]


@pytest.mark.parametrize("axes", [
    '"network.links[0].bandwidth": [1 Mbit/s], network.links.bandwidth: [2 Mbit/s]',
    '"network.links[0].forward.bandwidth": [1 Mbit/s], network.links.forward: {x: {bandwidth: 2 Mbit/s}}',
])  # fmt: skip
def test_axis_of_all_links_keeps_the_axis_of_one(tmp_path: Path, axes: str) -> None:
    links = ", ".join(f"{{between: [{site}, hub], bandwidth: 7 Mbit/s, rtt: 20 ms}}" for site in "ab")
    sites = "a: {hosts: [w1]}, b: {hosts: [w2]}, hub: {hosts: [server]}"
    network = f"network: {{sites: {{{sites}}}, links: [{links}], server: server}}\n"
    run = read(tmp_path, text=network + EXPERIMENT.partition("\n")[2] + f"matrix: {{{axes}}}").runs[0]
    assert [link.forward.rate for link in run.network.links] == [1e6, 2e6]


def test_unrelated_axes_keep_their_order(tmp_path: Path) -> None:
    text = EXPERIMENT.replace("rtt: 20 ms", "rtt: 20 ms, up: {bandwidth: 5 Mbit/s}")
    axes = "matrix: {network.links.down.bandwidth: [20 Mbit/s], network.links.bandwidth: [1 Mbit/s]}"
    link = read(tmp_path, text=text + axes).runs[0].network.links[0]
    assert {link.forward.rate, link.backward.rate} == {1e6, 20e6}


def test_two_axes_may_agree_on_one_key(tmp_path: Path) -> None:
    axes = "matrix: {a: {x: {workload.lr: 0.5}}, b: {y: {workload.lr: 0.5}}}"
    assert read(tmp_path, text=EXPERIMENT + axes).runs[0].workload.lr == 0.5


@pytest.mark.parametrize(("axes", "message"), [
    ("compute.step: [1 ms, 2 ms], kind: {a: {compute.step: 5 ms}}", 'the axis "compute.step" also sets compute.step'),
    ("a: {x: {algorithms.fedavg.optimizer: adam}}, b: {y: {algorithms.fedavg.optimiser: adamw}}", '"a" also sets'),
    ("a: {x: {algorithms.FedAvg.lr: 1}}, b: {y: {algorithms.fedavg.lr: 2}}", 'the axis "a" also sets'),
    ("algorithms.fedavg.optimizer_options.eps: [1], algorithms.fedavg.optimiser_options.eps: [2]", "are aliases"),
])  # fmt: skip
def test_two_axes_may_not_set_one_key(tmp_path: Path, axes: str, message: str) -> None:
    with pytest.raises(UserError, match=message):
        read(tmp_path, text=f"{ADAM}matrix: {{{axes}}}")


@pytest.mark.parametrize(
    "settings", [[], ["algorithms.fedavg.optimizer_options.eps=0.25"], ["workload.optimiser=adam"]]
)
@pytest.mark.parametrize("keys", [
    "optimiser_options: {eps: 1}", "optimizer: adam, optimiser: adamw", "optimizer_options.amsgrad: false",
    "optimizer_options.maximize: true, optimiser_options.maximize: false",
])  # fmt: skip
def test_entry_may_not_set_a_key_twice(tmp_path: Path, keys: str, settings: list[str]) -> None:
    with pytest.raises(UserError, match=r"x\.yaml:4: algorithms\[0\]\.fedavg.*duplicate key"):
        read(tmp_path, *settings, text=ADAM.replace("{amsgrad: true}", f"{{amsgrad: true}}, {keys}"))


@pytest.mark.parametrize(("value", "options"), [("{maximize: true}", {"maximize": True}), ("null", {})])
def test_setting_of_all_options_replaces_dotted_keys(tmp_path: Path, value: str, options: dict) -> None:
    text = ADAM.replace("optimizer_options: {amsgrad: true}", "optimiser_options.eps: 0.25")
    run = read(tmp_path, f"algorithms.fedavg.optimizer_options={value}", text=text).runs[0]
    assert json.loads(run.workload.optimiser_options) == {"eps": 0.5, **options}  # the workload's eps


@pytest.mark.parametrize(("settings", "optimiser"), [
    (["optimizer=adamw"], "adamw"), (["optimizer=null"], "adam"), (["optimizer=adam", "optimiser=adamw"], "adamw"),
])  # fmt: skip
def test_sets_the_optimiser_of_an_entry_in_the_other_spelling(tmp_path: Path, settings: list, optimiser: str) -> None:
    text = ADAM.replace("optimizer_options: {amsgrad: true}", "lr: 0.01, optimiser: sgd")
    run = read(tmp_path, *(f"algorithms.fedavg.{setting}" for setting in settings), text=text).runs[0]
    assert run.workload.optimiser == optimiser


def test_dotted_key_sets_an_item_of_any_mapping(tmp_path: Path) -> None:
    dotted, nested = (
        ADAM.replace("{fedavg: {", f"{{fedavg: {{{key}, ") for key in ("lr_drops.50%: 0.5", "lr_drops: {50%: 0.5}")
    )
    assert read(tmp_path, text=dotted).runs == read(tmp_path, text=nested).runs != read(tmp_path, text=ADAM).runs


def test_dotted_key_beside_options_that_are_no_mapping(tmp_path: Path) -> None:
    text = ADAM.replace("optimizer_options: {amsgrad: true}", "optimizer_options.eps: 0.25, optimizer_options: null")
    with pytest.raises(UserError, match="duplicate key"):
        read(tmp_path, text=text)
    with pytest.raises(UserError, match="duplicate key"):
        read(tmp_path, text=text.replace("null", "3"))
    with pytest.raises(UserError, match="duplicate key"):
        read(tmp_path, text=text.replace("optimizer_options.eps", "optimizer: adam, optimizer.eps"))


def test_axis_of_a_section_is_recognised_under_another_spelling_of_its_label(tmp_path: Path) -> None:
    axes = "algorithms.FedAvg.optimizer_options.eps: [0.25], algorithms.fedavg.optimizer_options: {a: {maximize: true}}"
    run = read(tmp_path, text=f"{ADAM}matrix: {{{axes}}}").runs[0]
    assert json.loads(run.workload.optimiser_options) == {"eps": 0.25, "maximize": True}


def test_mapping_keeps_an_earlier_dotted_key(tmp_path: Path) -> None:
    text = ADAM.replace("{fedavg: {", "{fedavg: {optimizer_options.eps: 0.25, ")
    assert json.loads(read(tmp_path, text=text).runs[0].workload.optimiser_options) == {"amsgrad": True, "eps": 0.25}


def test_sweeps_one_option_of_an_entry(tmp_path: Path) -> None:
    text = ADAM + "matrix: {algorithms.fedavg.optimizer_options.eps: [0.125, 0.25]}"
    options = [json.loads(run.workload.optimiser_options) for run in read(tmp_path, text=text).runs]
    assert [item["eps"] for item in options] == [0.125, 0.5, 0.5, 0.25, 0.5, 0.5]
    assert [item.get("amsgrad") for item in options] == [True, None, None] * 2
    with pytest.raises(UserError, match="the matrix sweeps"):
        read(tmp_path, "algorithms.fedavg.optimiser_options.eps=1", text=text)


def test_null_removes_a_key_at_any_depth(tmp_path: Path) -> None:
    shared = "[{fedavg: &shared {local_steps: 2}}, {fedprox: *shared}]"
    text = EXPERIMENT.replace("[SSGD, {fedavg: {local_steps: 2}}]", shared).replace("20 ms}}", "20 ms, loss: 1%}}")
    settings = "algorithms.fedavg.local_epochs=1", "algorithms.fedavg.local_steps=null", "network.links.loss=null"
    fedavg, fedprox = read(tmp_path, *settings, text=text).runs
    assert (fedavg.algorithm.hyper, fedprox.algorithm.hyper) == ({"local_epochs": 1}, {"local_steps": 2})
    assert fedavg.network == read(tmp_path).runs[0].network
    with pytest.raises(UserError, match="not a known key"):
        read(tmp_path, "workload.momentun=null")


@pytest.mark.parametrize("key", ["workload.scale", "workload.payload", "compute.jitter", "horizon.sustain"])
def test_null_accepts_a_key_that_is_already_absent(key: str, tmp_path: Path) -> None:
    assert read(tmp_path, f"{key}=null").runs == read(tmp_path).runs


def test_sets_keys_of_a_named_network_and_axes(tmp_path: Path) -> None:
    text = "network: ring\n" + EXPERIMENT.partition("\n")[2] + "matrix: {workload.batch_size: [4, 8]}\n"
    sweep = read(
        tmp_path, "network.workers=5", "matrix.workload.batch_size=[2]", "matrix.workload.lr=[1, 2]", text=text
    )
    assert [dict(config.values) for config in sweep.configs] == [{"batch_size": "2", "lr": lr} for lr in "12"]
    assert len(sweep.runs[0].network.workers) == 5
    assert not read(tmp_path, "matrix=null", text=text).has_matrix


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("workload.lr", "--set: expected KEY=VALUE"),
        ("workload..lr=1", "--set: expected KEY=VALUE"),
        ("workload.lr=-1", "--set: workload.lr: must be greater than 0"),
        ("workload.learning_rate=1", '--set: workload.learning_rate: "learning_rate" is not a known key; did you'),
        ("lr=1", '--set: lr: belongs in "workload"'),
        ("tune.trials=0", "--set: tune.trials: must be at least 1"),
        ("seeds=[1", "--set seeds:1: invalid YAML"),
        ("compute.step.base=1", "--set compute.step.base=1: cannot set base because compute.step is"),
        ("algorithms.netmax.lr=1", '--set algorithms.netmax.lr=1: "netmax" is not the label of an algorithm'),
        ("algorithms.fedavgg.optimizer_options.eps=1", '--set algorithms.fedavgg.optimizer_options.eps=1: "fedavgg" '),
        ("horizon=null", "--set: horizon: missing required key"),
        ("algorithms[7].lr=1", "--set algorithms[7].lr=1: cannot set [7] because algorithms is a list of length 2"),
        ("algorithms=[streamed_aggregation: {levels: true}]", "--set: algorithms[0].streamed_aggregation.levels: true"),
        ("workload.batch_size=4", "--set workload.batch_size: the matrix sweeps workload.batch_size"),
    ],
)
def test_errors_name_the_option(tmp_path: Path, setting: str, message: str) -> None:
    with pytest.raises(UserError, match=f"^{re.escape(message)}"):
        read(tmp_path, setting, text=EXPERIMENT + "matrix: {workload.batch_size: [8]}")


@pytest.mark.parametrize(("data", "extra", "message"), [
    (", test: ./t.csv", [], "t.csv is both a training file and a test file; use separate files"),
    (", split_by: y", [], "workload.data.split_by: this would hold out whole classes"),
    (", task: classification", ["workload.task=regression"], 'omit "task", or for a table, move it into "data"'),
])  # fmt: skip
def test_contradictory_table_settings(tmp_path: Path, data: str, extra: list[str], message: str) -> None:
    (tmp_path / "t.csv").write_text("a,y\n" + "".join(f"{row * 7 % 11},{row % 6}\n" for row in range(60)))
    with pytest.raises(UserError, match=re.escape(message)):
        read(tmp_path, f"workload.data={{files: ./t.csv, label: y{data}}}", *extra)


def test_name_cannot_leave_the_results_directory(tmp_path: Path) -> None:
    with pytest.raises(UserError, match=r"^--name: name: invalid experiment name"):
        read(tmp_path, name="../up")


def test_warns_about_a_rate_that_an_algorithm_overrides(tmp_path: Path) -> None:
    sweep = read(tmp_path, "workload.lr=0.2", text=EXPERIMENT.replace("local_steps: 2", "lr: 0.5"))
    (caveat,) = find_settings_caveats(sweep)["x"]
    assert caveat.subject == ("fedavg",) and "--set algorithms.fedavg.lr=0.2" in caveat.action


def test_named_variant_is_run_checked_and_reported(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    variant = "x.yaml", "--engine", "sim", "--name", "fast", "--set", "workload.lr=0.2"
    assert run_without_report(tmp_path, *variant, "--jobs", "1").returncode == 0
    assert read_command(tmp_path / "results" / "fast-sim").startswith(f"testbed run {' '.join(variant)} ")
    (warning,) = run_cli(tmp_path, "check", *variant).stderr.splitlines()
    assert warning.startswith("Hyperparameters are untuned")
    conflict = run_without_report(tmp_path, *variant[:-2])
    assert conflict.returncode == 2 and "--name x-2" in conflict.stderr
    for options in (variant[3:5], variant[3:]):  # the only results are simulated
        result = print_comparison(tmp_path, "x.yaml", *options, "--baseline", "FedAvg", "-v")
        assert result.returncode == 0 and "50%" in result.stdout, result.stderr
    assert run_cli(tmp_path, "report", "results/fast-sim", "--baseline", "netmax").returncode == 2


def test_sweep_resumes_under_its_stored_axis(tmp_path: Path) -> None:
    file, root = tmp_path / "x.yaml", tmp_path / "results" / "x"
    text = EXPERIMENT.replace("SSGD, ", "") + "engine: sim\nmatrix: {%s}"
    file.write_text(text % "rate: {2 Mbit/s: {network.links.bandwidth: 2 Mbit/s}}")  # as the former key named it
    assert run_without_report(tmp_path, "x.yaml").returncode == 0
    done = root / "rate=2-Mbit-s" / "fedavg" / "seed=1" / "DONE"
    finished = done.stat().st_mtime_ns
    file.write_text(text % "network.links.bandwidth: [2 Mbit/s, 4 Mbit/s]")
    assert "1 run," in run_cli(tmp_path, "run", "x.yaml", "--only", "bandwidth=4 Mbit/s", "--dry-run").stdout
    assert run_without_report(tmp_path, "x.yaml", "--only", "rate=4 Mbit/s").returncode == 0
    assert sorted(path.name for path in root.glob("*=*")) == ["rate=2-Mbit-s", "rate=4-Mbit-s"]
    assert done.stat().st_mtime_ns == finished
    assert run_cli(tmp_path, "report", "x.yaml").returncode == 0
    results = tb.load(root)
    for frame in (pd.read_csv(root / "sweep.csv"), results.summary, results.runs):
        assert frame.columns[0] == "rate" and list(frame["rate"]) == ["2 Mbit/s", "4 Mbit/s"]


def test_builtin_experiment_never_hides_a_local_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    names = Path("default"), Path("experiments/default.yaml")
    assert [find_builtin_experiment(name) for name in names] == [EXPERIMENTS / "default.yaml"] * 2
    assert read_experiment(Path("quickstart")).arguments == ("quickstart",)
    (tmp_path / "experiments").mkdir()
    (tmp_path / "default.yaml").touch()
    assert not any(map(find_builtin_experiment, (*names, Path("sweep.yaml"), Path("."), Path("x" * 300))))


def test_builtin_experiment_installs_its_dataset(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    settings, installed = ["workload.data=fashion-mnist-small"], []
    sweeps = read_experiment(Path("quickstart"), settings=settings), read(tmp_path, *settings)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(fashion_mnist, "_has_package", lambda: False)
    monkeypatch.setattr("testbed.runner.loading.install_dataset", installed.append)
    for sweep in sweeps:  # only the first is built in
        install_builtin_datasets(sweep)
    assert installed == ["fashion-mnist"]
