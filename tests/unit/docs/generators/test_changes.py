"""Tests for the changes that fail `make check-published`."""

from dataclasses import replace

import pytest

from docs import generate_results
from docs.generators import changes
from docs.generators.changes import hash_configs, list_setting_changes
from docs.generators.published import Publication
from testbed.analysis.sweep import SweepSummary
from testbed.engines.virtual.kernel import recipe
from testbed.errors import UserError
from testbed.runner.loading import read_experiment

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
matrix:
  network.links.bandwidth: [1 Mbit/s, 5 Mbit/s]
  workload.batch_size: [8, 16]
algorithms: [ssgd, fedavg]
tune: {trials: 1}
horizon: {time: 1 s, evaluate_every: 0.5 s, target: 99%}
engine: sim
"""
AXES = "  network.links.bandwidth: [1 Mbit/s, 5 Mbit/s]\n", "  workload.batch_size: [8, 16]\n"
SINGLE = EXPERIMENT.replace("matrix:\n" + "".join(AXES), "")
CHANGED = ["the settings of x.yaml have changed"]


def read_text(directory, text):
    (directory / "idea.py").write_text("from algorithms.fedavg import FedAvg\n\nclass Idea(FedAvg): ...\n")
    (directory / "x.yaml").write_text(text)
    return read_experiment(directory / "x.yaml")


def publish_text(directory, text):
    digests = hash_configs(read_text(directory, text), directory)
    return Publication("x.yaml", "sim", 0, 0, (), digests, {}, SweepSummary("x", ()))


@pytest.fixture(scope="module")
def publication(tmp_path_factory):
    return publish_text(tmp_path_factory.mktemp("published"), EXPERIMENT)


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("engine: sim", "engine: sim  # a comment", []),
        ("data: digits, model: softmax", "model: softmax, data: digits", []),
        (AXES[0] + AXES[1], AXES[1] + AXES[0], []),
        ("target: 99%", "target: 99%, sustain: 1", []),
        ("step: 20 ms", "step: 0.02 s", []),
        ("5 Mbit/s", "5000 kbit/s", []),
        ("[ssgd,", "[{ssgd: {tuned: true}},", []),
        ("5 Mbit/s", "6 Mbit/s", CHANGED),
        ("[8, 16]", "[8]", CHANGED),
        ("step: 20 ms", "step: 30 ms", CHANGED),
        ("target: 99%", "target: 98%", CHANGED),
        ("engine: sim", "engine: sim\nseeds: 1..2", CHANGED),
        ("trials: 1", "trials: 2", CHANGED),
        ("trials: 1", "trials: 1, validation: 20%", CHANGED),
    ],
)
def test_only_parsed_settings_count(old, new, expected, publication, tmp_path):
    assert old in EXPERIMENT
    sweep = read_text(tmp_path, EXPERIMENT.replace(old, new))
    assert list_setting_changes(publication, sweep, tmp_path) == expected


def test_directory_of_a_custom_algorithm_does_not_count(tmp_path, tmp_path_factory):
    text = SINGLE.replace("fedavg]", "./idea.py]")
    publication = publish_text(tmp_path_factory.mktemp("elsewhere"), text)
    assert list_setting_changes(publication, read_text(tmp_path, text), tmp_path) == []


def test_names_that_swap_their_values_count(tmp_path):
    text = EXPERIMENT.replace("".join(AXES), "  speed: {SLOW: {compute.step: 20 ms}, FAST: {compute.step: 10 ms}}\n")
    publication = publish_text(tmp_path, text.replace("SLOW", "a").replace("FAST", "b"))
    sweep = read_text(tmp_path, text.replace("SLOW", "b").replace("FAST", "a"))
    assert list_setting_changes(publication, sweep, tmp_path) == CHANGED


def test_changed_default_counts(tmp_path, monkeypatch):
    text = SINGLE.replace("evaluate_every: 0.5 s, ", "")
    publication = publish_text(tmp_path, text)
    monkeypatch.setattr("testbed.spec.sections.horizon.DEFAULT_EVALUATIONS", 10)
    assert list_setting_changes(publication, read_text(tmp_path, text), tmp_path) == CHANGED


@pytest.mark.parametrize(
    ("part", "expected"),
    [
        ("algorithm.diloco", []),
        ("algorithm.fedavg", ["algorithm.fedavg has a new revision"]),
        ("PATCH", ["the patch or configuration of the guest kernel has changed"]),
        ("FRAGMENT", ["the patch or configuration of the guest kernel has changed"]),
    ],
)
def test_changed_code_fails_only_the_default(part, expected, tmp_path, monkeypatch):
    """Both names get the same emulated summary, which is current until the test changes a part."""
    text = SINGLE.replace("engine: sim", "engine: virtual")
    publication = publish_text(tmp_path, text)
    revisions = {name: 1 for run in read_text(tmp_path, text).runs for name in changes.list_components(run)}
    publication = replace(publication, engine="virtual", revisions=revisions, kernel=recipe.compute_guest_digest())
    monkeypatch.setattr(generate_results, "ROOT", tmp_path)
    monkeypatch.setattr(generate_results, "load", lambda name: publication)

    monkeypatch.setattr(changes, "get_revision", lambda name: 2 if name == part else 1)
    if part in ("PATCH", "FRAGMENT"):
        edited = tmp_path / "edited"
        edited.write_text(getattr(recipe, part).read_text() + "one more line\n")
        monkeypatch.setattr(recipe, part, edited)
    assert generate_results.list_changes("default") == expected
    assert generate_results.list_changes("other") == []

    (tmp_path / "x.yaml").write_text(text.replace("step: 20 ms", "step: 30 ms"))
    assert generate_results.list_changes("other") == CHANGED


def test_missing_file_fails_its_study(tmp_path, monkeypatch):
    monkeypatch.setattr(generate_results, "ROOT", tmp_path)
    (change,) = generate_results.list_changes("scores")
    assert "cannot be read" in change and "scores.yaml" in change


@pytest.mark.parametrize(
    ("selection", "message"),
    [
        ("5 Mbit/s", 'use AXIS=VALUE, such as "bandwidth=1 Mbit/s"'),
        ("bandwith=5 Mbit/s", 'did you mean "bandwidth"'),
        ("bandwidth=7 Mbit/s", "is not a value of bandwidth"),
    ],
)
def test_rejects_invalid_selection(selection, message, tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    with pytest.raises(UserError, match=message):
        read_experiment(tmp_path / "x.yaml", only=[selection])
