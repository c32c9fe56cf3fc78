"""Training keys of the workload that an entry or `tune.space` overrides."""

import pytest

from testbed.analysis.entries import describe_entries
from testbed.analysis.text.workload import describe_training
from testbed.errors import UserError
from testbed.record.results import load_results
from testbed.record.spec_diff import diff_specs
from testbed.runner.validation.settings_checks import check_training
from tests.support.optimiser_project import read_project, run_project

DIGITS = {"data": "digits", "model": "mlp"}
ADAM = DIGITS | {"optimizer": "adam", "betas": [0.8, 0.9], "weight_decay": 0.1, "clip": 2, "lr_cosine": "50%"}


def test_an_entry_overrides_only_its_own_runs(tmp_path):
    keys = {"batch_size": 12, "weight_decay": 0, "clip": None, "lr_warm_up": "10 steps", "lr_cosine": "100 steps"}
    compute = {"step": {"base": "20 ms", "sample": "5 ms"}}
    own, shared = read_project(tmp_path, ADAM, algorithms=[{"fedavg": keys}, "ssgd"], compute=compute).runs
    workload = own.workload
    assert (workload.batch_size, workload.weight_decay, workload.clip, workload.betas) == (12, 0, None, (0.8, 0.9))
    assert (workload.lr_warm_up, workload.lr_cosine, workload.lr_cosine_fraction) == (360, 3600, 0)
    assert (own.compute.step, shared.compute.step) == pytest.approx((0.08, 0.04))
    assert shared == read_project(tmp_path, ADAM, algorithms=["ssgd"], compute=compute).runs[0]
    text = describe_training(workload, entries={"A": workload, "B": shared.workload})
    assert "a batch size of 12 (A) or 4 (B)" in text
    assert "a cosine decay over 3,600 samples (A) or 50% of the run (B)" in text
    assert "gradients clipped at 2 (B)" in text


def test_another_optimiser_inherits_no_options_and_no_rate(tmp_path):
    with pytest.raises(UserError, match=r"workload\.lr is meant for adam, not for sgd"):
        read_project(tmp_path, ADAM, algorithms=[{"fedavg": {"optimizer": "sgd"}}])
    entry = {"optimizer": "nesterov", "sgd_momentum": 0.5, "lr": 0.3}
    (run,) = read_project(tmp_path, ADAM, algorithms=[{"fedavg": entry}]).runs
    workload = run.workload
    assert (workload.optimiser, workload.momentum, workload.lr, workload.betas) == ("nesterov", 0.5, 0.3, (0.9, 0.999))
    assert workload.weight_decay == 0.1


def test_removed_optimiser_does_not_pass_its_rate_to_sgd(tmp_path):
    workload = DIGITS | {"optimizer": "adam", "optimizer_options": {"amsgrad": True}}
    with pytest.raises(UserError, match=r"workload\.lr is meant for adam, not for sgd"):
        read_project(tmp_path, workload, algorithms=[{"fedavg": {"optimizer": None}}])
    (run,) = read_project(tmp_path, workload, algorithms=[{"fedavg": {"optimizer": None, "lr": 0.3}}]).runs
    assert (run.workload.optimiser, run.workload.optimiser_options, run.workload.lr) == ("sgd", "", 0.3)
    (run,) = read_project(tmp_path, DIGITS, algorithms=[{"fedavg": {"optimizer": None}}]).runs
    assert run.workload.optimiser == "sgd"


@pytest.mark.parametrize(("entry", "key", "message"), [
    ({"optimizer_options": None}, "optimizer_options.eps", "is also set in the entry"),
    ({"optimizer": "adamw"}, "optimizer.eps", "optimizer.eps: "),
    ({"clip": 1}, "clip.norm", "clip.norm: "),
])  # fmt: skip
def test_search_of_an_item_needs_a_mapping(tmp_path, entry, key, message):
    tune = {"trials": 2, "space": {"fedavg": {key: [0.1, 0.2]}}}
    with pytest.raises(UserError, match=message):
        read_project(tmp_path, ADAM, algorithms=[{"fedavg": entry}], tune=tune)


@pytest.mark.parametrize(("entry", "key", "values"), [
    ({"clip": None}, "clip", [0.5, 2]),
    ({"weight_decay": None}, "weight_decay", [0.01, 0.1]),
    ({"optimiser": None}, "optimizer", ["adam", "adamw"]),
    ({"optimizer_options": None}, "optimiser_options", [{"eps": 0.1}, {"eps": 0.2}]),
    ({"optimizer_options": {"foreach": None}}, "optimizer_options.foreach", [True, False]),
    ({"lr_drops": None}, "lr_drops.50%", [0.1, 0.2]),
    ({"lr_cosine": None}, "lr_cosine", ["50%", "100%"]),
])  # fmt: skip
def test_key_that_an_entry_removes_is_not_searched(tmp_path, entry, key, values):
    def plan(label):
        tune = {"trials": 2, "space": {label: {key: values}}}
        sweep = read_project(tmp_path, ADAM, algorithms=[{"fedavg": entry}, "ssgd"], tune=tune)
        return sweep.configs[0].experiment.searches

    searches = plan("*")
    assert len(searches["ssgd"].space.keys() - searches["fedavg"].space.keys()) == 1
    with pytest.raises(UserError, match="is also set in the entry of fedavg"):
        plan("fedavg")


def test_a_hyperparameter_keeps_its_name(tmp_path):
    (run,) = read_project(tmp_path, DIGITS, algorithms=[{"centralised": {"batch_size": 64}}]).runs
    assert (run.algorithm.hyper, run.workload.batch_size) == ({"batch_size": 64}, 4)


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ({"clip": -1}, r"fedavg\.clip: "),
        ({"lr_cosine": "120%"}, r"fedavg\.lr_cosine: .*percentage"),
        ({"optimizer": "nesterov", "lr": 1}, "sgd_momentum: required by nesterov"),
        ({"weight_decy": 0.1}, 'did you mean "weight_decay"'),
        ({"lr_warm_up": "60%"}, "lr_warm_up: must be less than"),
    ],
    ids=str,
)
def test_errors_point_to_the_entry(tmp_path, entry, message):
    with pytest.raises(UserError, match=message):
        read_project(tmp_path, ADAM, algorithms=[{"fedavg": entry}])


@pytest.mark.parametrize(("workload", "name"), [(ADAM, "adam"), (DIGITS | {"momentum": 0.9}, "SGD with momentum")])
def test_an_own_update_rule_needs_its_own_rate(tmp_path, workload, name):
    with pytest.raises(UserError, match=f"scaffold has its own update rule, so it cannot use {name}"):
        read_project(tmp_path, workload, algorithms=["scaffold"])
    read_project(tmp_path, workload, algorithms=["scaffold"], tune={"trials": 2})
    sweep = read_project(tmp_path, workload, algorithms=[{"scaffold": {"lr": 0.1}}, "dpsgd"])
    assert [caveat.text for caveat in check_training(sweep)] == [
        f"scaffold takes the steps of its own update rule instead of {name}"
    ]


@pytest.mark.parametrize(("length", "expected"), [(2, 1), ("2 steps", 0), ("2 samples", 0), (5000, 0)])
def test_only_a_plain_number_may_lack_its_unit(tmp_path, length, expected):
    sweep = read_project(tmp_path, DIGITS | {"lr_drops": {str(length): 0.1}})
    assert sum("a plain number counts samples" in caveat.action for caveat in check_training(sweep)) == expected


def test_a_change_is_attributed_to_the_entry(tmp_path):
    old, new = (read_project(tmp_path, ADAM, algorithms=[{"fedavg": {"clip": clip}}]).runs[0] for clip in (1, 3))
    assert diff_specs(old, new) == ["algorithms.fedavg.clip: 1 -> 3"]


@pytest.mark.slow
def test_tuning_searches_training_keys(tmp_path):
    options = {"adamw_lr": {"min": 0.0001, "max": 0.01}}
    space = {"*": {"weight_decay": [0.0, 0.01]}, "muon": {"optimizer_options": options, "batch_size": [8, 16]}}
    algorithms = [{"local": {"label": "muon", "optimizer": "muon"}}, "ssgd"]
    sections = {"algorithms": algorithms, "tune": {"trials": 3, "lr": [0.02], "space": space}}
    run_project(tmp_path, DIGITS | {"lr_cosine": "100%"}, **sections)

    results = load_results(tmp_path / "results", "study")
    run = results.specs["muon", 1]
    chosen = run.algorithm.training
    assert run.workload.batch_size == chosen["batch_size"]
    assert run.compute.step == pytest.approx(0.1 * chosen["batch_size"] / 4)
    assert f'"adamw_lr": {chosen["optimizer_options"]["adamw_lr"]}' in run.workload.optimiser_options
    assert run.workload.limits.time == 2
    text = next(entry for entry in describe_entries([results]) if "optimizer muon" in entry.settings)
    assert f"batch_size {chosen['batch_size']}" in text.settings
    assert "optimizer_options.adamw_lr" in text.searched

    stamps = {path: path.stat().st_mtime_ns for path in tmp_path.rglob("DONE")}
    run_project(tmp_path, DIGITS | {"lr_cosine": "100%"}, **sections)
    assert stamps == {path: path.stat().st_mtime_ns for path in tmp_path.rglob("DONE")}
