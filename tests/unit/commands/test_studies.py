"""Tests for sweeps, tuning, claims and galleries on the command line, mostly with invalid input."""

import json
import re
import shutil
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from testbed.errors import UserError
from testbed.runner.cluster.validation import require_reproducible
from testbed.runner.loading import read_experiment
from testbed.spec.parsing.diagnostics import SpecError
from tests.support.cli import print_comparison, run_cli, run_without_report
from tests.support.cli_cases import EXPERIMENT, expect_error

SMALL = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, fedavg]
horizon: {time: 1 s, evaluate_every: 1 s, target: 90%}
engine: sim
"""
TUNE = "tune: {lr: [0.1, 0.2]}\n"
CLAIM = "claims: [{claim: A, source: B, experiment: x.yaml, algorithm: ssgd, faster_than: {fedavg: [1, 2]}}]\n"
TRIAL = "results/x/trials/lr=0.1/ssgd/seed=1001"


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("matrix: {engine: [sim, live]}",
         "matrix.engine: cannot be swept: all cells run on the same engine; select it with --engine."),
        ("matrix: {name: [a, b]}",
         "matrix.name: cannot be swept: cells share one result directory and are named automatically."),
        ("matrix: {matrix: [1, 2]}",
         "matrix.matrix: cannot be swept: matrices cannot be nested; list all axes here."),
        ("matrix: {}", "matrix: expected a mapping such as {workload.lr: [0.05, 0.1]}, got an empty mapping."),
        ("matrix: {seeds: []}", "matrix.seeds: expected a list of values such as [1, 2], got an empty list."),
        (f"matrix: {{seeds: {{{'a' * 225}: 1}}}}",  # plus the "seeds=" prefix
         "matrix: directory name too long (231 bytes, maximum 230); "
         'use short labels, e.g. "{mixed: [1, 1, 2, 4]}".'),
        ("tune: {lr: [0.1, 0.10000001]}", "tune.lr: duplicate learning rate 0.1."),
        ("tune: {lr: [0.1]}", "tune.lr: too few values: expected at least 2, got 1."),
        ("tune: {lr: [0.1, x]}", 'tune.lr[1]: expected a number, got "x".'),
        ("workers: {container: {image: --privileged}}",
         'workers.container.image: expected an image path or a name such as "wan-testbed", got "--privileged".'),
        ("workers: {container: {image: a, memory: 1 kB}}",
         "workers.container.memory: a worker requires at least 300 MB."),
    ],
)  # fmt: skip
def test_reports_line_of_invalid_key(line: str, message: str, tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL + line)
    with pytest.raises(SpecError) as error:
        read_experiment(tmp_path / "x.yaml", None)
    assert str(error.value) == f"{tmp_path}/x.yaml:7: {message}"


def test_rejects_explicit_learning_rate_with_tuning(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL.replace("fedavg]", "{fedavg: {lr: 0.3}}]") + TUNE)
    message = 'x.yaml:4: algorithms[1]: a per-algorithm "lr" cannot be combined with "tune"; remove one.\n'
    assert expect_error(tmp_path, "run", "x.yaml") == message


@pytest.mark.parametrize(
    ("claims", "message"),
    [
        ("[]", "c.yaml:1: expected a mapping such as {claims: "),
        ("claims: []", "c.yaml:1: no claims found; add an entry under `claims` or `endings`"),
        (CLAIM.replace("1, 2", "2, 1"),
         "c.yaml:1: claims[0].faster_than.fedavg: expected factors in ascending order, got [2.0, 1.0]"),
        (CLAIM, "results/x does not exist; run it first: testbed run x.yaml\n"),
        (CLAIM.replace("ssgd", "sgd"),
         'c.yaml: "sgd" is not an algorithm of x.yaml; did you mean "ssgd"? Choices: fedavg, ssgd.\n'),
    ],
)  # fmt: skip
def test_rejects_invalid_claims(claims: str, message: str, tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL)
    (tmp_path / "c.yaml").write_text(claims)
    assert expect_error(tmp_path, "claims", "c.yaml").startswith(message)


def test_claims_rejects_overlong_results_path(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL)
    (tmp_path / "c.yaml").write_text(CLAIM)
    assert "File name too long; use another path" in expect_error(tmp_path, "claims", "c.yaml", "--results", "a" * 300)


@pytest.fixture(scope="module")
def finished_experiment(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Directory with a finished, tuned experiment and a claims file."""
    folder = tmp_path_factory.mktemp("finished")
    (folder / "x.yaml").write_text(SMALL + TUNE)
    (folder / "c.yaml").write_text(CLAIM)
    result = run_cli(folder, "run", "x.yaml")
    assert result.returncode == 0, result.stderr
    return folder


@pytest.fixture
def folder(finished_experiment: Path, tmp_path: Path) -> Path:
    """Copy of the finished experiment that a test may modify."""
    return Path(shutil.copytree(finished_experiment, tmp_path / "copy"))


def test_claims_supports_experiment_without_matrix(folder: Path) -> None:
    result = run_cli(folder, "claims", "c.yaml")
    assert (result.returncode, result.stderr) == (0, "")
    original = folder / "results" / "x" / "time_to_accuracy.png"
    assert (folder / "results" / "c-x.png").read_bytes() == original.read_bytes()


def test_gallery_shows_question_result_figure_and_command(folder: Path) -> None:
    (folder / "x.yaml").write_text(
        f"# x.yaml\n# Which is fastest,\n# and why?\n#\n# More.\n{(folder / 'x.yaml').read_text()}"
    )
    result = run_cli(folder, "gallery", "x.yaml")
    assert (result.returncode, result.stdout, result.stderr) == (0, "gallery.md\n", "")
    title, _, name, question, answer, figure, last = (folder / "gallery.md").read_text().strip().split("\n\n")
    assert (title, name, question) == ("# Gallery", "## x", "*Which is fastest, and why?*")
    headline, caveat = answer.replace("\n", " ").split(" Simulated times. ")
    assert headline in print_comparison(folder, "x.yaml").stdout.replace("\n", " ")
    assert caveat.startswith("Not calibrated; usually within 22% of emulation.")
    assert figure == "![x: accuracy over time](gallery/x.png)"
    original = folder / "results" / "x" / "time_to_accuracy.png"
    assert (folder / "gallery" / "x.png").read_bytes() == original.read_bytes()
    assert last == "`testbed run x.yaml` (2 runs on the sim engine and 4 learning rate trials)"
    (folder / "y.yaml").write_bytes((folder / "x.yaml").read_bytes())
    (folder / "results" / "x").rename(folder / "results" / "y")
    assert run_cli(folder, "gallery", "y.yaml").returncode == 0
    page = (folder / "gallery.md").read_text()
    assert page.count("## x\n") == page.count("## y\n") == 1 and f"\n\n{question}\n\n{answer}\n\n{figure}\n\n" in page
    (folder / "gallery.md").write_text("My own notes.")
    assert expect_error(folder, "gallery", "y.yaml").startswith("gallery.md exists and was not written by this command")


def test_gallery_requires_runs(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL)
    assert expect_error(tmp_path, "gallery", "x.yaml") == "results/x does not exist; run it first: testbed run x.yaml\n"


@pytest.mark.exhaustive
def test_corrupt_trial_blocks_learning_rate_selection(folder: Path) -> None:
    (folder / TRIAL / "metrics.parquet").write_text("rubbish")
    message = expect_error(folder, "report", "x.yaml")
    assert message.startswith(f"{TRIAL}/metrics.parquet is corrupt: ")
    assert message.endswith("; rerun the experiment to repeat that trial\n")
    assert run_without_report(folder, "x.yaml").returncode == 0


@pytest.mark.exhaustive
def test_claims_omits_discussion_with_engine_override(folder: Path) -> None:
    (folder / "c.yaml").write_text(CLAIM.replace("}}]", "}, explanation: Because of the rain.}]"))
    assert run_cli(folder, "claims", "c.yaml").returncode == 0
    assert run_cli(folder, "run", "x.yaml", "--engine", "sim").returncode == 0
    assert run_cli(folder, "claims", "c.yaml", "--engine", "sim").returncode == 0
    pages = [(folder / "results" / name).read_text() for name in ("c.md", "c-sim.md")]
    assert ["Because of the rain." in page for page in pages] == [True, False]
    assert "2 runs on the sim engine and 4 trials on the sim engine, " in pages[0]


def test_claims_does_not_overwrite_other_files(folder: Path) -> None:
    (folder / "results" / "c.md").write_text("# My notes\n")
    message = "results/c.md exists and was not written by this command; rename the claims file\n"
    assert expect_error(folder, "claims", "c.yaml") == message


def test_claims_rejects_runs_without_evaluations(folder: Path) -> None:
    for run in (TRIAL, "results/x/ssgd/seed=1"):
        table = folder / run / "metrics.parquet"
        metrics = pq.read_table(table)
        pq.write_table(metrics.slice(0, 0), table)
        assert expect_error(folder, "claims", "c.yaml").startswith(f"{run} has no evaluations; remove the directory")
        pq.write_table(metrics, table)


def test_reports_directory_in_place_of_spec(folder: Path) -> None:
    spec = folder / "results/x/ssgd/seed=1/spec.yaml"
    spec.unlink()
    spec.mkdir()
    assert expect_error(folder, "run", "x.yaml").startswith("results/x/ssgd/seed=1/spec.yaml: Is a directory")


def test_reports_unwritable_learning_rates_file(folder: Path) -> None:
    path = folder / "results" / "x" / "learning_rates.json"
    path.unlink()
    path.mkdir()
    message = "results/x/learning_rates.json cannot be written: Is a directory; make the path writable\n"
    assert expect_error(folder, "run", "x.yaml") == message


def test_claims_writes_nothing_on_error(folder: Path) -> None:
    (folder / "results" / "c.md").mkdir()
    message = "results/c.md is a directory; move or remove it\n"
    assert expect_error(folder, "claims", "c.yaml") == message


def test_claims_requires_figure(folder: Path) -> None:
    (folder / "results" / "x" / "time_to_accuracy.png").unlink()
    message = "results/x/time_to_accuracy.png does not exist; redraw it with: testbed run x.yaml\n"
    assert expect_error(folder, "claims", "c.yaml") == message


def test_claims_rejects_conflicting_runs(folder: Path) -> None:
    (folder / "x.yaml").write_text(SMALL.replace("step: 20 ms", "step: 30 ms"))
    assert "with different settings" in expect_error(folder, "claims", "c.yaml")


def test_conflict_is_reported_before_stale_runs(folder: Path) -> None:
    """`tune` is removed so that the learning rates are known without trials."""
    (folder / "x.yaml").write_text(SMALL.replace("step: 20 ms", "step: 30 ms"))
    for path in (folder / "results" / "x").glob("*/seed=*/env.json"):
        environment = json.loads(path.read_text())
        environment["code"]["the testbed's own code"] = "other"
        path.write_text(json.dumps(environment))
    message = expect_error(folder, "run", "x.yaml")
    assert "with different settings" in message and message.count("\n") == 6  # only the refusal


def test_cluster_error_names_source_of_address(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    runs = read_experiment(tmp_path / "x.yaml", "live").runs
    with pytest.raises(UserError, match="omit --cluster, or"):
        require_reproducible("tcp://a:1", runs)
    monkeypatch.setenv("TESTBED_CLUSTER", "tcp://a:1")
    with pytest.raises(UserError, match="omit TESTBED_CLUSTER, or"):
        require_reproducible("tcp://a:1", runs)


def test_conflict_is_detected_before_trials(folder: Path) -> None:
    (folder / "x.yaml").write_text(SMALL.replace("step: 20 ms", "step: 30 ms") + TUNE)
    shutil.rmtree(folder / "results" / "x" / "trials")
    assert "with different settings" in expect_error(folder, "run", "x.yaml")


def test_claims_rejects_figure_for_different_target(folder: Path) -> None:
    tuned = SMALL.replace("lr: 0.1", "lr: 0.2")  # learning rate of the finished runs
    (folder / "x.yaml").write_text(re.sub(r"target: \d+%", "target: 12%", tuned))
    message = "results/x/time_to_accuracy.png uses a different target than x.yaml; redraw it with: testbed run x.yaml\n"
    assert expect_error(folder, "claims", "c.yaml") == message
