"""Tests for the settings of the default experiment, and for its preview."""

import json
import math
from dataclasses import replace
from itertools import combinations

import pandas as pd
import pytest
import yaml
from matplotlib.figure import Figure
from matplotlib.text import Text

from docs.generators.published import read_publication
from testbed.analysis.algorithm_names import PUBLISHED_NAMES, format_algorithm
from testbed.analysis.comparison import summarise
from testbed.node.algorithm_loader import make_algorithm
from testbed.paths import EXPERIMENTS, NETWORKS, PROJECT
from testbed.record.results import load_results
from testbed.runner.loading import read_experiment
from testbed.setup import preview
from testbed.spec.loader.ineffective_settings import check_containers
from testbed.spec.search.planning import apply_point
from tests.support.cli import run_without_report
from tests.support.loading import read_single

SMALL = """
network: four-regions
workload: {data: fashion-mnist, model: softmax, batch_size: 8, lr: 0.02}
compute: {step: 250 ms}
algorithms: [ssgd, local]
horizon: {time: 1 s, evaluate_every: 1 s, evaluation: adaptive, target: 99%}
engine: sim
"""


@pytest.mark.parametrize(
    ("name", "search", "num_trials"),
    [
        ("default", "default-tuning", 12),
        ("nbsync", "nbsync-tuning", 12),
        ("netmax", "netmax-classes", 8),
        ("protocol/netmax-servers", "netmax-networks", 8),
    ],
)
def test_experiment_uses_the_best_of_equally_many_trials_in_its_own_setup(name, search, num_trials):
    experiment, _ = read_single(EXPERIMENTS / f"{name}.yaml")
    tuning = read_experiment(EXPERIMENTS / f"protocol/{search}.yaml").first
    assert all(getattr(experiment, key) == getattr(tuning, key) for key in ("network", "compute", "horizon"))
    momentum = {"momentum": tuning.workload.momentum}  # every entry sets its own
    assert experiment.workload.model_copy(update=momentum) == tuning.workload
    trials = pd.read_csv(EXPERIMENTS / f"{name}-tuning.csv")
    ranked = trials[trials["algorithm"] != "local"].groupby("algorithm")
    assert set(ranked.size()) == {num_trials} and set(ranked["repeat_seed"].count()) == {3}
    repeated = trials.dropna(subset="repeat_seed")
    times = repeated[["time", "repeat_time"]]
    repeated = repeated.assign(
        mean_time=times.mean(axis=1, skipna=False),
        reached=times.count(axis=1),
        finite=times.mean(axis=1),
        tail=repeated[["tail_score", "repeat_tail_score"]].mean(axis=1),
    )
    best = repeated.sort_values(["mean_time", "reached", "finite", "tail"], ascending=[True, False, True, False])
    best = best.drop_duplicates("algorithm")
    points = {row.algorithm: json.loads(row.settings) for row in best.itertuples()}
    searched = [config for config in tuning.algorithms if config.label in points or not config.is_control]
    selected = [apply_point(config, points[config.label]) for config in searched]
    assert [replace(config, max_seeds=None) for config in experiment.algorithms] == selected
    assert all(config.is_tuned or config.is_control for config in experiment.algorithms)
    originals = [config for config in experiment.algorithms if config.label == config.name]
    assert {config.name for config in originals} == {config.name for config in experiment.algorithms}
    assert all(format_algorithm([config]) == PUBLISHED_NAMES[config.name] for config in originals)


def rename_hosts(directory):
    """Write the default experiment with other names and ranks for its hosts. Each machine keeps its speed."""
    names = {f"w{old}": f"w{new}" for old, new in enumerate((4, 3, 7, 8, 2, 1, 5, 6), 1)}
    experiment, network = (
        yaml.safe_load(path.read_text()) for path in (EXPERIMENTS / "default.yaml", NETWORKS / "aws4.yaml")
    )
    for site in network["sites"].values():
        site["hosts"] = sorted(names.get(host, host) for host in site["hosts"])
    experiment["network"] = network | {"events": experiment["network"]["events"], "workers": sorted(names)}
    experiment["compute"]["slowdown"] = dict(zip(names.values(), experiment["compute"]["slowdown"], strict=True))
    experiment |= {"seeds": [1], "engine": "sim", "algorithms": experiment["algorithms"][:5]}
    del experiment["workers"]
    (directory / "renamed.yaml").write_text(yaml.safe_dump(experiment, sort_keys=False))
    return directory / "renamed.yaml"


def test_both_gossip_algorithms_have_one_neighbour_in_each_region_whatever_the_names(tmp_path):
    for run in (*read_single(EXPERIMENTS / "default.yaml")[1], *read_single(rename_hosts(tmp_path))[1]):
        if run.algorithm.name in ("adpsgd", "netmax"):
            hyper, network = make_algorithm(run.algorithm).hyper, run.network
            sites = [[host for host in site.hosts if host in network.workers] for site in network.sites]
            for peers in hyper.build_graph(hyper.graph, network.workers, sites).values():
                assert [network.get_site(peer) for peer in peers] == list(network.sites)


@pytest.mark.exhaustive
def test_ranking_holds_when_the_hosts_are_renamed(tmp_path):
    """Renaming also reassigns the data, so only leads that hold across all published seeds are required."""
    assert run_without_report(tmp_path, rename_hosts(tmp_path).name).returncode == 0
    times = {row.algorithm: row.time.value for row in summarise(load_results(tmp_path / "results", "renamed")).ranked}
    ((_, published),) = read_publication(PROJECT / "results/published/default.json").sweep.configs
    leads = [(a.algorithm, b.algorithm) for a, b in combinations(published.ranked, 2) if a.time.high < b.time.low]
    assert len(leads) >= 4 and max(times.values()) < math.inf
    assert [(first, second) for first, second in leads if times[first] >= times[second]] == []


@pytest.mark.draws
@pytest.mark.slow
def test_preview_draws_a_labelled_figure_and_leaves_results_alone(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "x.yaml").write_text(SMALL.replace("engine: sim", "seeds: 1..3"))
    (stored := tmp_path / "results/x-sim/ssgd/seed=1").mkdir(parents=True)
    (stored / "DONE").write_text("mine")
    texts, savefig = [], Figure.savefig

    def record_texts(figure, *args, **kwargs):
        texts.extend(text.get_text() for text in figure.findobj(Text))
        savefig(figure, *args, **kwargs)

    monkeypatch.setattr(Figure, "savefig", record_texts)
    preview.main("x.yaml")
    lines = capsys.readouterr().out.splitlines()
    assert all(line.startswith("preview ") for line in lines)
    expected = ["SSGD misses 99%", "figure: results/x-preview.png"]
    assert [line.split(maxsplit=1)[1] for line in lines[1:3]] == expected
    assert any(text.startswith("Preview (simulated, one seed)") for text in texts) and "PREVIEW" in texts
    assert "SSGD" in texts
    assert not any(text.startswith(("Local", "Time to", "Final")) for text in texts)  # no control and no ranking
    files = {path.name: path.read_bytes()[:4] for path in (tmp_path / "results").rglob("*") if path.is_file()}
    assert files == {"DONE": b"mine", "x-preview.png": b"\x89PNG"}


def test_four_regions_uses_best_trial_with_equal_tuning_budget():
    experiment, _ = read_single(EXPERIMENTS / "four-regions.yaml")
    trials = pd.read_csv(EXPERIMENTS / "four-regions-tuning.csv")
    names = ["nbsync", "netmax", "fedavg", "adpsgd", "ssgd", "local"]
    assert trials["algorithm"].value_counts().to_dict() == dict.fromkeys(names, 12)
    best = trials.sort_values(["time", "final"], ascending=[True, False]).drop_duplicates("algorithm")
    expected = {row.algorithm: (row.lr, json.loads(row.hyperparameters)) for row in best.itertuples()}
    expected["netmax"][1]["graph"] = "complete"  # the default, which its trials had
    assert {choice.name: (choice.lr, choice.hyper) for choice in experiment.algorithms} == expected


@pytest.mark.parametrize(
    ("file", "engine", "has_container"),
    [
        ("default.yaml", "virtual", True),
        ("default.yaml", "sim", False),
        ("default.yaml", "live", False),
        ("docker.yaml", "live", True),
        ("docker.yaml", "virtual", False),
    ],
)
def test_warns_if_containers_are_ignored(file, engine, has_container):
    experiment, runs = read_single(EXPERIMENTS / file, engine)
    assert {run.container is not None for run in runs} == {has_container}
    assert len(list(check_containers(experiment))) == (0 if has_container else 1)
