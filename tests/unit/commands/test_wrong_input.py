"""Wrong input to sweeps, tuning, containers, claims and clusters: one message, exit code 2, nothing written."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from testbed.cluster.validation import require_repeatable
from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.spec.parsing.diagnostics import SpecError
from tests.support.cli import command
from tests.unit.commands.test_cli import EXPERIMENT
from tests.unit.commands.test_edges import refused

SMALL = """\
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, fedavg]
horizon: {time: 1 s, evaluate_every: 1 s, target: 90 %}
engine: sim
"""
TUNE = "tune: {lr: [0.1, 0.2]}\n"
CLAIM = "claims: [{claim: A, source: B, experiment: x.yaml, algorithm: ssgd, faster_than: {fedavg: [1, 2]}}]\n"
TRIAL = "results/x/trials/lr=0.1/ssgd/seed=1001"


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("matrix: {engine: [sim, live]}",
         "matrix.engine: cannot vary: all combinations run on one engine; "
         "choose another on the command line: --engine sim."),
        ("matrix: {name: [a, b]}",
         "matrix.name: cannot vary: all combinations share one folder; leave it out, each gets a name of its own."),
        ("matrix: {matrix: [1, 2]}",
         "matrix.matrix: cannot vary: a matrix cannot contain another; write its fields here."),
        ("matrix: {}", 'matrix: is empty; write it like "{network.links.rate: [5 Mbit/s, 50 Mbit/s]}".'),
        ("matrix: {seeds: []}", "matrix.seeds: has no values; write them like [1, 2]."),
        (f"matrix: {{seeds: {{{'a' * 225}: 1}}}}",  # and "seeds=" in front
         "matrix: needs folder names of 231 bytes, and the maximum is 230; "
         'name the values, like "{mixed: [1, 1, 2, 4]}".'),
        ("tune: {lr: [0.1, 0.10000001]}", "tune.lr: 0.1 is listed twice; keep one."),
        ("tune: {lr: [0.1]}", "tune.lr: has too few values: 1; write 2 or more."),
        ("tune: {lr: [0.1, x]}", 'tune.lr[1]: "x" is not a number.'),
        ("workers: {container: {image: --privileged}}",
         'workers.container.image: "--privileged" cannot name an image; write it like "wan-testbed".'),
        ("workers: {container: {image: a, memory: 1 kB}}",
         "workers.container.memory: is less than a worker needs; write 300 MB or more."),
    ],
)  # fmt: skip
def test_a_key_is_refused_at_its_line(line: str, said: str, tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL + line)
    with pytest.raises(SpecError) as fault:
        read_experiment(tmp_path / "x.yaml", None)
    assert str(fault.value) == f"{tmp_path}/x.yaml:7: {said}"


def test_a_rate_is_written_or_looked_for(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL.replace("fedavg]", "{fedavg: {lr: 0.3}}]") + TUNE)
    said = 'x.yaml:4: algorithms[1]: has a learning rate of its own, which "tune" is to find; remove one of the two.\n'
    assert refused(tmp_path, "run", "x.yaml") == said


@pytest.mark.parametrize(
    ("claims", "said"),
    [
        ("[]", "c.yaml:1: an empty list is not a mapping; write it like {claims: "),
        ("claims: []", "c.yaml:1: there is neither a claim nor an ending; add one under `claims` or `endings`"),
        (CLAIM.replace("1, 2", "2, 1"),
         "c.yaml:1: claims[0].faster_than.fedavg: [2.0, 1.0] is in descending order; write the smaller"),
        (CLAIM, "results/x does not exist; run it first: testbed run x.yaml\n"),
        (CLAIM.replace("ssgd", "sgd"),
         'c.yaml: "sgd" is not an algorithm of x.yaml; did you mean "ssgd"? Known: fedavg, ssgd.\n'),
    ],
)  # fmt: skip
def test_claims_without_runs_are_refused(claims: str, said: str, tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL)
    (tmp_path / "c.yaml").write_text(claims)
    assert refused(tmp_path, "claims", "c.yaml").startswith(said)


def test_claims_take_a_folder_that_can_be(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL)
    (tmp_path / "c.yaml").write_text(CLAIM)
    assert "File name too long; use another path" in refused(tmp_path, "claims", "c.yaml", "--results", "a" * 300)


@pytest.fixture(scope="module")
def finished(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An experiment with tuned learning rates, and a claim about it."""
    folder = tmp_path_factory.mktemp("finished")
    (folder / "x.yaml").write_text(SMALL + TUNE)
    (folder / "c.yaml").write_text(CLAIM)
    done = command(folder, "run", "x.yaml")
    assert done.returncode == 0, done.stderr
    return folder


@pytest.fixture
def folder(finished: Path, tmp_path: Path) -> Path:
    """A copy to be damaged."""
    return Path(shutil.copytree(finished, tmp_path / "copy"))


def test_an_experiment_without_a_matrix_can_have_a_claim(folder: Path) -> None:
    done = command(folder, "claims", "c.yaml")
    assert (done.returncode, done.stderr) == (0, "")
    drawn = folder / "results" / "x" / "time_to_accuracy.png"
    assert (folder / "results" / "c-x.png").read_bytes() == drawn.read_bytes()


def test_a_gallery_shows_question_answer_figure_and_command(folder: Path) -> None:
    (folder / "x.yaml").write_text(
        f"# x.yaml\n# Who is first,\n# and why?\n#\n# More.\n{(folder / 'x.yaml').read_text()}"
    )
    done = command(folder, "gallery", "x.yaml")
    assert (done.returncode, done.stdout, done.stderr) == (0, "gallery.md\n", "")
    head, _, name, question, answer, figure, last = (folder / "gallery.md").read_text().strip().split("\n\n")
    assert (head, name, question) == ("# Gallery", "## x", "*Who is first, and why?*")
    assert answer.replace("\n", " ") in command(folder, "report", "x.yaml").stdout.replace("\n", " ")
    assert figure == "![x: accuracy over time](gallery/x.png)"
    drawn = folder / "results" / "x" / "time_to_accuracy.png"
    assert (folder / "gallery" / "x.png").read_bytes() == drawn.read_bytes()
    assert last == "`testbed run x.yaml` (2 runs on the sim engine and 4 trials of learning rates)"
    (folder / "y.yaml").write_bytes((folder / "x.yaml").read_bytes())
    (folder / "results" / "x").rename(folder / "results" / "y")
    assert command(folder, "gallery", "y.yaml").returncode == 0
    page = (folder / "gallery.md").read_text()
    assert page.count("## x\n") == page.count("## y\n") == 1 and f"\n\n{question}\n\n{answer}\n\n{figure}\n\n" in page
    (folder / "gallery.md").write_text("My own notes.")
    assert refused(folder, "gallery", "y.yaml").startswith("gallery.md exists and was not written by this command")


def test_a_gallery_without_runs_is_refused(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(SMALL)
    assert refused(tmp_path, "gallery", "x.yaml") == "results/x does not exist; run it first: testbed run x.yaml\n"


def test_no_rate_is_chosen_without_a_damaged_trial(folder: Path) -> None:
    (folder / TRIAL / "metrics.parquet").write_text("rubbish")
    said = refused(folder, "report", "x.yaml")
    assert said.startswith(f"{TRIAL}/metrics.parquet is damaged: ")
    assert said.endswith("; run the experiment again to repeat that trial\n")
    assert command(folder, "run", "x.yaml").returncode == 0


def test_what_is_explained_is_not_said_of_another_engine(folder: Path) -> None:
    (folder / "c.yaml").write_text(CLAIM.replace("}}]", "}, why: Because of the rain.}]"))
    assert command(folder, "claims", "c.yaml").returncode == 0
    assert command(folder, "run", "x.yaml", "--engine", "sim").returncode == 0
    assert command(folder, "claims", "c.yaml", "--engine", "sim").returncode == 0
    said = [(folder / "results" / name).read_text() for name in ("c.md", "c-sim.md")]
    assert ["Because of the rain." in page for page in said] == [True, False]
    assert "2 runs on the sim engine and 4 trials on the sim engine, " in said[0]


def test_a_page_takes_the_place_of_no_other_text(folder: Path) -> None:
    (folder / "results" / "c.md").write_text("# My notes\n")
    said = "results/c.md exists and was not written by this command; rename the file of claims\n"
    assert refused(folder, "claims", "c.yaml") == said


def test_runs_without_an_evaluated_model_decide_nothing(folder: Path) -> None:
    for run in (TRIAL, "results/x/ssgd/seed=1"):
        table = folder / run / "metrics.parquet"
        whole = pq.read_table(table)
        pq.write_table(whole.slice(0, 0), table)
        assert refused(folder, "claims", "c.yaml").startswith(f"{run} has no evaluated model; remove that folder")
        pq.write_table(whole, table)


def test_a_folder_where_a_file_belongs_is_named(folder: Path) -> None:
    spec = folder / "results/x/ssgd/seed=1/spec.yaml"
    spec.unlink()
    spec.mkdir()
    assert refused(folder, "run", "x.yaml").startswith("results/x/ssgd/seed=1/spec.yaml: Is a directory")


def test_rates_need_their_file(folder: Path) -> None:
    path = folder / "results" / "x" / "learning_rates.json"
    path.unlink()
    path.mkdir()
    said = "results/x/learning_rates.json cannot be written: Is a directory; free that path\n"
    assert refused(folder, "run", "x.yaml") == said


def test_claims_are_written_whole_or_not_at_all(folder: Path) -> None:
    (folder / "results" / "c.md").mkdir()
    said = "results/c.md is a folder where a file belongs; free that path\n"
    assert refused(folder, "claims", "c.yaml") == said


def test_claims_need_the_figure_of_their_experiment(folder: Path) -> None:
    (folder / "results" / "x" / "time_to_accuracy.png").unlink()
    said = "results/x/time_to_accuracy.png does not exist; redraw it with: testbed run x.yaml\n"
    assert refused(folder, "claims", "c.yaml") == said


def test_claims_are_not_held_against_runs_of_another_file(folder: Path) -> None:
    (folder / "x.yaml").write_text(SMALL.replace("step: 20 ms", "step: 30 ms"))
    assert "holds a finished run with other settings" in refused(folder, "claims", "c.yaml")


def test_runs_with_other_settings_are_refused_before_a_word_on_their_code(folder: Path) -> None:
    """Without its trials' `tune`, as then the rates are known."""
    (folder / "x.yaml").write_text(SMALL.replace("step: 20 ms", "step: 30 ms"))
    for path in (folder / "results" / "x").glob("*/seed=*/env.json"):
        made = json.loads(path.read_text())
        made["code"]["the testbed's own code"] = "other"
        path.write_text(json.dumps(made))
    said = refused(folder, "run", "x.yaml")
    assert "holds a finished run with other settings" in said and said.count("\n") == 1


def test_an_address_is_blamed_where_it_stands(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    runs = read_experiment(tmp_path / "x.yaml", "live").runs
    with pytest.raises(UserError, match="omit --cluster, or"):
        require_repeatable("tcp://a:1", runs)
    monkeypatch.setenv("TESTBED_CLUSTER", "tcp://a:1")
    with pytest.raises(UserError, match="omit TESTBED_CLUSTER, or"):
        require_repeatable("tcp://a:1", runs)


def test_results_of_another_file_are_found_out_before_any_trial(folder: Path) -> None:
    (folder / "x.yaml").write_text(SMALL.replace("step: 20 ms", "step: 30 ms") + TUNE)
    shutil.rmtree(folder / "results" / "x" / "trials")
    assert "holds a finished run with other settings" in refused(folder, "run", "x.yaml")


def test_claims_need_a_figure_for_the_target_of_their_experiment(folder: Path) -> None:
    tuned = SMALL.replace("lr: 0.1", "lr: 0.2")  # the rate that the finished runs have
    (folder / "x.yaml").write_text(re.sub(r"target: \d+ %", "target: 12 %", tuned))
    said = "results/x/time_to_accuracy.png is for another target than x.yaml; redraw it with: testbed run x.yaml\n"
    assert refused(folder, "claims", "c.yaml") == said
