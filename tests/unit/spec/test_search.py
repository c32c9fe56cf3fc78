"""Search spaces, their sampling, and the `tune` section with a budget."""

import pytest

from testbed.api import Range
from testbed.node.algorithm_loader import list_algorithm_names
from testbed.runner.loading import read_experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.search.space import find_near_bound, iter_points

EXPERIMENT = """
network: {preset: star, workers: 4, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 40 ms}
horizon: {time: 10 s, evaluate_every: 1 s, target: 90%}
"""


def read_searches(tmp_path, algorithms, tune, text=EXPERIMENT):
    (tmp_path / "x.yaml").write_text(f"{text}algorithms: {algorithms}\ntune: {tune}\n")
    return read_experiment(tmp_path / "x.yaml", None).first.searches


def test_points_are_stratified_in_every_dimension():
    points = iter_points({"a": Range(1.0, 256.0), "b": Range(0.0, 8.0, log=False), "c": Range(1, 4, log=False)})
    first = [next(points) for _ in range(7)]
    assert first[0] == {"a": 16.0, "b": 4.0, "c": 3}
    assert sorted(point["a"] for point in first) == [2, 4, 8, 16, 32, 64, 128]
    assert sorted(point["b"] for point in first) == [1, 2, 3, 4, 5, 6, 7]
    assert sorted(point["c"] for point in first) == [1, 2, 2, 3, 3, 4, 4]


def test_finite_space_is_enumerated_once():
    points = list(iter_points({"a": ("x", "y"), "b": Range(1, 3)}))
    assert sorted(tuple(point.values()) for point in points) == [(a, b) for a in "xy" for b in (1, 2, 3)]


def test_bounds_are_measured_on_the_scale_of_the_range():
    assert [find_near_bound(Range(1.0, 1e10), value) for value in (5, 20, 5e8, 2e9)] == [1, None, None, 1e10]


def test_every_built_in_algorithm_gets_the_same_number_of_trials(tmp_path):
    searches = read_searches(tmp_path, list_algorithm_names(), "{trials: 9}", EXPERIMENT.replace("softmax", "mlp"))
    assert {label: len(search.points) for label, search in searches.items()} == dict.fromkeys(list_algorithm_names(), 9)
    assert all(0.01 <= point["lr"] <= 1 for search in searches.values() for point in search.points)


def test_entry_fixes_settings_and_the_file_extends_the_space(tmp_path):
    entries = "[{fedavg: {local_steps: 7, lr: 0.3}}, {nbsync: {sgd_momentum: 0}}]"
    tune = (
        "{trials: 4, lr: [0.1, 0.2], space: {fedavg: {timeout: [1 s, 500 ms]}, nbsync: {server_lr: {min: 1, max: 2}}}}"
    )
    searches = read_searches(tmp_path, entries, tune)
    assert searches["fedavg"].space == {"timeout": (1.0, 0.5), "sgd_momentum": (0.0, 0.5, 0.9)}
    assert list(searches["nbsync"].space) == ["lr", "server_lr"]
    assert [point["server_lr"] for point in searches["nbsync"].points] == [1.0, 1.5, 1.25, 1.75]


def test_shared_range_applies_to_the_algorithms_that_search_it(tmp_path):
    algorithms = "[fedavg, diloco, {fedprox: {local_steps: 50}}, ssgd]"
    tune = '{trials: 7, space: {"*": {local_steps: {min: 2, max: 8}}, diloco: {local_steps: [100]}}}'
    searches = read_searches(tmp_path, algorithms, tune)
    assert searches["fedavg"].space["local_steps"] == Range(2, 8, log=False)
    assert searches["diloco"].space["local_steps"] == (100,)
    assert "local_steps" not in {*searches["fedprox"].space, *searches["ssgd"].space}


def test_invalid_combinations_do_not_use_the_budget(tmp_path):
    tune = "{trials: 8, space: {diloco: {eager: [true, false], quorum: [null, 2]}}}"
    points = read_searches(tmp_path, "[diloco]", tune)["diloco"].points
    assert len(points) == 8 and not any(point["eager"] and point["quorum"] for point in points)


@pytest.mark.parametrize(
    ("tune", "message"),
    [
        ("{lr: {min: 0.1, max: 1}}", 'tune.lr: requires a budget; add e.g. "trials: 16".'),
        ("{trials: 4, lr: {min: 1, max: 0.1}}", "tune.lr.max: must be greater than min (1), got 0.1."),
        ("{trials: 4, momentum: [0, 1]}", "tune.momentum[1]: "),
        ("{trials: 4, space: {fedavgg: {fraction: [1]}}}", 'did you mean "fedavg"?'),
        ("{trials: 4, space: {fedavg: {local_step: [1]}}}", "tune.space.fedavg.local_step: "),
        ("{trials: 4, space: {fedavg: {fraction: {min: 0.5, max: 2}}}}", "tune.space.fedavg.fraction: "),
        ("{trials: 4, space: {fedavg: {fraction: 0.5}}}", "expected a list of values, or a range"),
        ('{trials: 4, space: {"*": {local_step: [1]}}}', 'did you mean "local_steps"?'),
        ('{trials: 4, space: {"*": {local_steps: [-1]}}}', "local_steps: "),
        ("{trials: 4, space: {fedavg: {quorum: [1]}}}", "is also set in the entry of fedavg"),
    ],
)
def test_invalid_search_is_rejected(tmp_path, tune, message):
    with pytest.raises(SpecError) as error:
        read_searches(tmp_path, "[{fedavg: {quorum: 2}}]", tune)
    assert message in str(error.value)


def test_momentum_is_not_searched_for_adam(tmp_path):
    text = EXPERIMENT.replace("lr: 0.1", "lr: 0.1, optimizer: adam")
    assert list(read_searches(tmp_path, "[ssgd]", "{trials: 2}", text)["ssgd"].space) == ["lr"]
    with pytest.raises(SpecError, match="sgd_momentum does not apply to adam"):
        read_searches(tmp_path, "[{ssgd: {sgd_momentum: 0.9}}]", "{trials: 2}", text)


@pytest.mark.parametrize(
    ("rates", "lr", "momentum"),
    [
        ("lr: {min: 0.01, max: 4}", 0.1, 0.0),
        ("effective_lr: {min: 0.1, max: 4}", 0.1, 0.0),
        ("lr: {min: 1, max: 100}", 10, 0.0),  # the workload's rate is excluded, so the centre replaces it
        ("effective_lr: {min: 4, max: 100}, momentum: [0.9]", 2, 0.9),
    ],
)
def test_first_trial_has_the_default_settings(rates, lr, momentum, tmp_path):
    tune = f"{{trials: 3, {rates}, space: {{fedavg: {{local_steps: [500, 600]}}}}}}"
    search = read_searches(tmp_path, "[fedavg]", tune)["fedavg"]
    assert len(search.points) == 3 and search.points[0] == {"lr": lr, "local_steps": 10, "sgd_momentum": momentum}
    assert not list(search.iter_edges(search.samples[0]))


def test_effective_rate_accounts_for_the_momentum_that_an_algorithm_uses(tmp_path):
    """DeMo takes sign steps and SCAFFOLD averages its momentum in, so neither amplifies the rate."""
    algorithms = "[demo, dgc, rmfl, scaffold, dpsgd, {use: dpsgd, label: own, momentum: local, beta: 0.8}]"
    searches = read_searches(tmp_path, algorithms, "{trials: 8, effective_lr: [2]}")
    for label, search in searches.items():
        assert ("sgd_momentum" in search.space) == (label == "dpsgd")
        for point in search.points:
            momentum = 0.8 if label == "own" else point.get("beta", point.get("sgd_momentum", 0))
            assert point["lr"] == pytest.approx(2 * (1 - momentum)), label
    assert {point["lr"] for point in searches["dgc"].points} == {2, 1, 0.2}


@pytest.mark.parametrize(
    ("option", "expected"),
    [
        ("", set()),
        ("extensions: true", {"server_lr", "n_max"}),
        ("space: {nbsync: {n_max: [0, 5]}}", {"n_max"}),
        ('space: {"*": {server_lr: [0.5, 1]}}', {"server_lr"}),
    ],
)
def test_extensions_are_searched_only_on_request(tmp_path, option, expected):
    search = read_searches(tmp_path, "[nbsync]", f"{{trials: 4, {option}}}")["nbsync"]
    assert {key for point in search.points for key in point} == {"lr", "sgd_momentum", *expected}
