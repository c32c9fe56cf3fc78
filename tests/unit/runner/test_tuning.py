"""Learning rates chosen by one rule, and claims held against what was found."""

from __future__ import annotations

import json
import math
import shutil
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.analysis.markdown.claims import Finding, judged, overview
from testbed.analysis.measures.speedup import Speedup
from testbed.analysis.text.tuning import tuned_in_words
from testbed.paths import EXPERIMENTS
from testbed.record import load_results
from testbed.runner.experiment import Options, plan
from testbed.runner.loading import read_experiment
from testbed.runner.tuning import best, refuse_foreign, tuned
from testbed.runner.tuning_trials import Tried, missing_trials, trial_runs, trials
from testbed.spec.claim import read_claims
from testbed.spec.sweep import Sweep
from tests.support.cli import command
from tests.unit.commands.test_cli import EXPERIMENT

CLAIMS = EXPERIMENTS / "claims.yaml"
TUNE = "tune: {lr: [0.01, 0.3], seeds: [1001]}\n"


def test_the_rate_that_arrives_first_is_taken() -> None:
    assert best({0.1: Tried(20.0, 1, 0.95), 0.2: Tried(10.0, 1, 0.85)}) == 0.2
    assert best({0.1: Tried(10.0, 1, 0.85), 0.2: Tried(10.0, 1, 0.95)}) == 0.2
    assert best({0.1: Tried(math.inf, 0, 0.7), 0.2: Tried(math.inf, 0, 0.6)}) == 0.1
    assert best({0.1: Tried(math.inf, 1, 0.8), 0.2: Tried(math.inf, 0, 0.85)}) == 0.1  # whose run ended at the target


def test_every_algorithm_tries_the_same_rates_with_other_seeds(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + TUNE + "matrix: {network.links.rate: [5 Mbit/s, 50 Mbit/s]}\n")
    found = trials(read_experiment(tmp_path / "x.yaml", "sim"))
    assert [(name.partition("=")[2], rate) for name, rate, _ in found] == [
        ("5-Mbit-s", 0.01), ("5-Mbit-s", 0.3), ("50-Mbit-s", 0.01), ("50-Mbit-s", 0.3),
    ]  # fmt: skip
    assert all(trial.seeds == (1001,) and len(trial.algorithms) == 2 for _, _, trial in found)


@pytest.fixture(scope="module")
def finished(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An experiment whose learning rates were chosen and whose runs are done."""
    folder = tmp_path_factory.mktemp("finished")
    (folder / "x.yaml").write_text(EXPERIMENT.replace("1..3", "[1]") + TUNE)
    done = command(folder, "run", "x.yaml", "--engine", "sim")
    assert done.returncode == 0, done.stderr
    return folder


def test_results_are_made_with_the_rates_that_were_chosen(finished: Path) -> None:
    chosen = json.loads((finished / "results" / "x-sim" / "learning_rates.json").read_text())["x-sim"]
    assert chosen["ssgd"] == 0.3  # ten seconds are far too short for a hundredth
    spec = (finished / "results" / "x-sim" / "ssgd" / "seed=1" / "spec.yaml").read_text()
    assert "lr: 0.3" in spec
    again = command(finished, "run", "x.yaml", "--engine", "sim")
    assert "every run of x-sim is done already" in again.stdout


def test_rates_are_judged_by_samples_that_no_result_is_about(finished: Path) -> None:
    """Accuracies tell how many samples they are a share of: a tenth of 1,438 for training, and 359 for testing."""
    for name, samples in {"x/trials/lr=0.3": 144, "x/trials/lr=0.01": 144, "x-sim": 359}.items():
        right = load_results(finished / "results", name).metrics["accuracy"] * samples
        assert len(right) and right.to_numpy() == pytest.approx(right.round().to_numpy(), abs=1e-6), name
    words = "learning rates tuned on 10 % of the training data, held out"
    assert tuned_in_words(load_results(finished / "results", "x-sim")) == words
    held = trial_runs(read_experiment(finished / "x.yaml", "sim"))
    assert {run.workload.validation for run in held} == {0.1}


def as_of_version_0_1_0(folder: Path) -> None:
    """Runs whose specs do not know of samples that are held out."""
    for spec in (folder / "results").rglob("spec.yaml"):
        lines = spec.read_text().splitlines(keepends=True)
        spec.write_text("".join(line for line in lines if not line.startswith("  validation:")))


def test_rates_of_version_0_1_0_still_count_and_say_what_judged_them(finished: Path, tmp_path: Path) -> None:
    shutil.copytree(finished, tmp_path / "old")
    as_of_version_0_1_0(tmp_path / "old")
    done = command(tmp_path / "old", "run", "x.yaml", "--engine", "sim")
    assert done.returncode == 0 and "every run of x-sim is done already" in done.stdout
    assert "x-sim: an earlier version chose these learning rates by the test samples" in done.stderr
    tune = tuned(read_experiment(tmp_path / "old" / "x.yaml", "sim"), tmp_path / "old" / "results").first.tune
    assert tune is not None and "judged by the test samples" in judged(tune)
    (tmp_path / "old" / "results" / "x-sim" / "tuning.json").unlink()  # which that version did not write
    assert "TUNED ON THE TEST SET" in tuned_in_words(load_results(tmp_path / "old" / "results", "x-sim"))


def test_trials_of_two_versions_are_never_compared(finished: Path, tmp_path: Path) -> None:
    shutil.copytree(finished, tmp_path / "half")
    as_of_version_0_1_0(tmp_path / "half")
    shutil.rmtree(tmp_path / "half" / "results" / "x" / "trials" / "lr=0.01" / "ssgd")
    left = missing_trials(read_experiment(tmp_path / "half" / "x.yaml", "sim"), tmp_path / "half" / "results")
    assert len(left) == 4 and all(run.workload.validation == 0.1 for run, _ in left)  # two rates, two algorithms


def test_the_share_that_is_held_out_can_be_chosen(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + TUNE.replace("}", ", validation: 20 %}"))
    sweep = read_experiment(tmp_path / "x.yaml", "sim")
    assert {run.workload.validation for run in trial_runs(sweep)} == {0.2}
    assert sweep.first.tune is not None and "judged by 20 % of the training data" in judged(sweep.first.tune)


def test_the_quick_claims_are_the_same_ones_in_the_same_regime() -> None:
    """All but those about long training, which takes long."""
    quick = CLAIMS.with_name("claims-quick.yaml")
    long = ("paper/netmax-epochs.yaml", "paper/netmax-lengths.yaml")
    short_ones = [one for one in read_claims(CLAIMS).claims if one.experiment not in long]
    for whole, short in zip(short_ones, read_claims(quick).claims, strict=True):
        own = {"experiment", "where", "why"}
        assert short.model_dump(exclude=own) == whole.model_dump(exclude=own)
        parts = read_experiment(CLAIMS.parent / whole.experiment, None).parts
        meant = next(part.experiment for part in parts if part.values == whole.where)
        taken = read_experiment(quick.parent / short.experiment, None).first
        assert taken.network.network.links == meant.network.network.links
        for section in ("workload", "compute", "algorithms", "horizon"):
            assert getattr(taken, section) == getattr(meant, section), section


def test_one_more_rate_is_tried_for_runs_that_are_done(finished: Path, tmp_path: Path) -> None:
    shutil.copytree(finished, tmp_path / "more")
    file = tmp_path / "more" / "x.yaml"
    file.write_text(file.read_text().replace("[0.01, 0.3]", "[0.01, 0.3, 0.0001]"))
    refuse_foreign(read_experiment(file, "sim"), tmp_path / "more" / "results")
    done = command(file.parent, "run", "x.yaml", "--engine", "sim")
    assert (done.returncode, done.stderr) == (0, "") and "every run of x-sim is done already" in done.stdout


def test_a_seed_of_the_experiment_is_no_seed_for_tuning(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + TUNE.replace("1001", "3"))
    done = command(tmp_path, "check", "x.yaml")
    assert done.returncode == 2
    assert done.stderr.startswith("x.yaml:8: tune.seeds: seed 3 is also a seed of the experiment")


@pytest.mark.parametrize(
    ("found", "verdict"),
    [
        (Speedup(2.0, interval=(1.8, 2.2)), "reproduced"),
        (Speedup(1.3, interval=(1.2, 1.4)), "reproduced"),  # nine tenths of 1.43 are 1.287
        (Speedup(1.2, interval=(1.1, 1.3)), "partly reproduced"),
        (Speedup(2.0, interval=(0.9, 3.0)), "not reproduced"),
        (Speedup(0.5, "<"), "not reproduced"),
        (Speedup(4.0, ">"), "reproduced"),
        (Speedup(4.0), "reproduced"),  # a single seed each
        (None, "not reproduced"),
    ],
)
def test_verdicts_follow_from_the_factor_and_its_interval(found: Speedup | None, verdict: str) -> None:
    assert Finding("ssgd", (1.43, 2.79), found).verdict == verdict
    if found is None or not found.bound:  # there is always a time per epoch
        per_epoch = Finding("ssgd", (1.43, 2.79), Speedup(1.0, interval=(0.5, 2.0)), epoch=found)
        assert (per_epoch.verdict, per_epoch.epoch_verdict) == ("not reproduced", verdict)


def test_without_an_interval_times_must_lie_apart() -> None:
    assert Finding("ssgd", (1.43, 2.79), Speedup(2.0, ">"), apart=False).verdict == "not reproduced"


def test_the_page_begins_with_all_factors() -> None:
    """Claims about the same rivals share a table, and factors that reproduce a claim are bold."""
    every = read_claims(CLAIMS).claims
    (first, rivals), second = (every[0], list(every[0].faster_than.items())), every[1]
    fast, slow = Speedup(2.0, interval=(1.8, 2.2)), Speedup(0.5, interval=(0.4, 0.6))
    found = [Finding(label, claimed, fast, epoch=slow) for label, claimed in rivals]
    other = [Finding("prague", (3.7, 3.7), Speedup(1.5, ">"))]
    lines = "\n".join(overview("All in all.", [(first, found), (second, other)])).splitlines()
    assert lines[0] == "All in all."
    assert "| faster than | ssgd | fedavg | fedasync | esync |" in lines
    assert f"| {first.claim} |{' **2.00x** (0.50x) |' * 4}" in lines
    assert f"| {second.claim} | > 1.50x |" in lines


def test_each_claim_names_a_part_of_its_experiment() -> None:
    there = read_claims(CLAIMS)
    sweeps = {name: read_experiment(CLAIMS.parent / name, None) for name in there.experiments}
    for claim in there.claims:
        part = next(part for part in sweeps[claim.experiment].parts if part.values == claim.where)
        assert {claim.algorithm, *claim.faster_than} <= {choice.label for choice in part.experiment.algorithms}


def test_a_simulated_trial_ends_at_the_target_and_serves_every_engine(finished: Path) -> None:
    here, there = (read_experiment(finished / "x.yaml", engine) for engine in (None, "sim"))
    assert [trial.name for _, _, trial in trials(here)] == [trial.name for _, _, trial in trials(there)]
    assert not missing_trials(here, finished / "results")
    tried = load_results(finished / "results", "x/trials/lr=0.3").metrics
    last = tried.groupby("algorithm")["time"].max()
    target = here.first.horizon.target[1]
    reached = tried[tried["accuracy"] >= target].groupby("algorithm")["time"].min()
    assert len(reached) and (last[reached.index] == reached).all() and reached.min() < 10  # seconds, the horizon


def test_a_rate_that_diverges_is_not_taken(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(
        EXPERIMENT.replace("1..3", "[1]").replace("softmax", "mlp") + TUNE.replace("0.01", "1e6")
    )
    done = command(tmp_path, "run", "x.yaml", "--engine", "sim")
    assert done.returncode == 0, done.stderr
    chosen = json.loads((tmp_path / "results" / "x-sim" / "learning_rates.json").read_text())["x-sim"]
    assert chosen == {"ssgd": 0.3, "fedavg": 0.3}
    for file in (tmp_path / "results").rglob("env.json"):
        made_with = json.loads(file.read_text())
        made_with["code"]["numpy"] = "1.0"
        file.write_text(json.dumps(made_with))
    again = command(tmp_path, "run", "x.yaml", "--engine", "sim", "--dry-run")
    assert again.stdout.startswith("0 runs, ")  # the diverged ones, too, are done, so no curve lacks any


def test_one_combination_can_have_trials_and_another_none(tmp_path: Path) -> None:
    own = "matrix: {how: {known: {workload.lr: 0.2}, found: {tune.lr: [0.0001, 0.3], tune.seeds: [1001]}}}\n"
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("1..3", "[1]") + own)
    done = command(tmp_path, "run", "x.yaml", "--engine", "sim")
    assert done.returncode == 0, done.stderr
    table = pd.read_csv(tmp_path / "results" / "x-sim" / "sweep.csv")
    assert table.groupby("how")["lr"].agg(set).to_dict() == {"known": {0.2}, "found": {0.3}}


def test_a_published_score_is_reproduced_within_two_hundredths(finished: Path, tmp_path: Path) -> None:
    shutil.copytree(finished, tmp_path / "judged")
    folder = tmp_path / "judged"
    last = load_results(folder / "results", "x-sim").metrics.groupby("algorithm")["accuracy"].last()
    published = {"ssgd": f"{100 * last['ssgd'] * 1.019} %", "fedavg": float(last["fedavg"]) * 0.97}
    (folder / "mine.yaml").write_text(f"""
claims: [{{claim: A, source: B, experiment: x.yaml, algorithm: ssgd, faster_than: {{fedavg: [1, 2]}}}}]
endings:
  - {{claim: Good, source: B, experiment: x.yaml, final: {json.dumps(published)}}}
""")
    done = command(folder, "claims", "mine.yaml", "--engine", "sim")
    assert done.returncode == 0, done.stderr
    chapter = (folder / "results" / "mine-sim.md").read_text().split("## Good")[1].split("\n## ")[0]
    found = {row.split("|")[1].strip(): row.split("|")[4].strip() for row in chapter.splitlines() if row[:1] == "|"}
    assert (found["ssgd"], found["fedavg"]) == ("reproduced", "not reproduced")
    assert "Good: ssgd reproduced, fedavg not reproduced" in done.stdout.splitlines()
    claims = (folder / "mine.yaml").read_text()
    (folder / "mine.yaml").write_text(claims[claims.index("endings:") :])
    alone = command(folder, "claims", "mine.yaml", "--engine", "sim")
    assert alone.stdout.splitlines() == done.stdout.splitlines()[1:]  # claims of another kind are not needed
    for final, said in {
        "{ssgd: good}": 'endings[0].final.ssgd: "good" is not a score; write it like 4.62, or "80 %" for an accuracy',
        "{sgd: 0.8}": '"sgd" is not an algorithm of x.yaml; did you mean "ssgd"?',
        "{ssgd: 82}": 'mine.yaml: 82 is more than any accuracy; write it like "82 %"',
    }.items():
        (folder / "mine.yaml").write_text(claims.replace(json.dumps(published), final))
        refused = command(folder, "claims", "mine.yaml", "--engine", "sim")
        assert (refused.returncode, refused.stdout) == (2, "") and said in refused.stderr


def test_a_claim_about_an_algorithm_that_did_not_go_on_is_refused(finished: Path, tmp_path: Path) -> None:
    folder = shutil.copytree(finished, tmp_path / "judged")
    file = folder / "x.yaml"
    file.write_text(file.read_text().replace("seeds: [1001]", "seeds: [1001], finalists: 1"))
    shutil.rmtree(folder / "results" / "x-sim")
    assert command(folder, "run", "x.yaml", "--engine", "sim").returncode == 0
    claim = "{claim: A, source: B, experiment: x.yaml, algorithm: ssgd, faster_than: {fedavg: [1, 2]}}"
    (folder / "mine.yaml").write_text(f"claims: [{claim}]")
    refused = command(folder, "claims", "mine.yaml", "--engine", "sim")
    assert refused.returncode == 2
    assert "was no finalist in x.yaml; remove `finalists` from its `tune`" in refused.stderr


def test_a_published_perplexity_is_no_share(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("target: 90 %", "target: {perplexity: 2}"))
    (tmp_path / "mine.yaml").write_text("""
claims: [{claim: A, source: B, experiment: x.yaml, algorithm: ssgd, faster_than: {fedavg: [1, 2]}}]
endings: [{claim: C, source: B, experiment: x.yaml, final: {ssgd: 80 %}}]
""")
    done = command(tmp_path, "claims", "mine.yaml")
    assert done.returncode == 2
    assert done.stderr == "mine.yaml: 0.8 is less than any perplexity; write that of x.yaml's target\n"


def test_runs_are_made_again_if_trials_choose_another_rate(finished: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sweep, results = read_experiment(finished / "x.yaml", "sim"), finished / "results"
    assert not plan(sweep, results, Options()).runs

    def otherwise(sweep: Sweep, results: Path) -> Sweep:
        (part,) = sweep.parts
        choices = tuple(replace(choice, lr=0.01) for choice in part.experiment.algorithms)
        return replace(
            sweep, parts=(replace(part, experiment=part.experiment.model_copy(update={"algorithms": choices})),)
        )

    monkeypatch.setattr("testbed.runner.experiment.tuned", otherwise)
    again = plan(sweep, results, Options()).runs
    assert ("ssgd", 0.01) in {(run.algorithm.label, run.workload.lr) for run, _ in again}
