"""Test the bottleneck sentence against what happens when each cause is relaxed by a factor of two.

    python benchmarks/bottlenecks.py [--suite tuned] [--cases 140] [--first 0] [--engine virtual]

The gain of a relaxation is its speedup in time to target, minus one. A sentence is right if relaxing what it names
gives at least half of the best gain. If it names one link or worker, only that one is relaxed. Gains are always
simulated; --engine chooses where the records for the sentence come from.

The exit code is 1 if fewer than 90% of the named causes are right (95% in the linear suite), or if over a fifth of the
sentences name none.

The experiments use 17 algorithms, five topologies and two to eight workers, and each has one of 14 causes planted.
`linear` trains a linear model at a small learning rate. `tuned` trains a linear model or an MLP on non-IID data, at a
tuned rate. `failures` adds an outage or a permanent failure to either task. No suite tests sample efficiency.

No rule was fitted to the seeds below. Each row has `--cases 42`, and a case takes five to eight CPU seconds at 2 GHz.

    --suite   --first  right  wrong  cannot tell  right among named causes  best constant answer
    linear    7100     38     4      0            90%                       31%
    tuned     4300     35     3      4            92%                       36%
    failures  5700     39     2      1            95%                       57%

Other seeds can change a rate by seven percentage points. Four of the nine errors name a cause that gains almost
nothing.
"""

import hashlib
import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from pathlib import Path

import numpy as np
import pandas as pd
from bottleneck_cases import CAUSES, SUITES, Case, add_failure, generate_case, get_planted_cause
from checkpoint import Checkpoint, make_parser

from testbed.analysis.bottleneck.bottleneck import Bottleneck
from testbed.analysis.bottleneck.causes import UNKNOWN_CAUSES
from testbed.analysis.comparison import Comparison
from testbed.analysis.text.explanation import describe_bottleneck
from testbed.compute.final_model import FinalModel
from testbed.engines.preflight import require_kernel
from testbed.engines.registry import create_engine
from testbed.engines.sim.evaluator import Evaluator
from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import build_catalogue, make_algorithm
from testbed.record.results import load_single_run
from testbed.record.run_dir import RunDir
from testbed.record.tables import MEAN
from testbed.spec.loader.document import parse_experiment
from testbed.spec.loader.expand import expand
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import RunSpec
from testbed.workload.objective import Objective
from testbed.workload.partition.class_counts import count_classes

MIN_PLANTED_GAIN = 0.2
"""Gain below which an experiment is drawn again. The sentence has no part in this."""
MIN_EVALUATIONS = 5
"""Number of distinct losses below which a run is too short to be timed."""
MAX_ATTEMPTS = 50
LEARNING_RATES = (0.3, 1.0, 3.0)
TARGET_MARGIN = 1.1
"""Ratio of a tuned case's target to its lowest loss, which is too noisy to be reached again."""
UNKNOWN = "unknown"
_RELAXED_AS = dict.fromkeys(("samples", "stage", "peer"), "compute") | dict.fromkeys(UNKNOWN_CAUSES, UNKNOWN)
_get_catalogue = cache(build_catalogue)


@dataclass(frozen=True)
class Outcome:
    """The sentence of one experiment, and the gains against which it is scored."""

    planted: str
    named: str
    sentence: str
    gain: float
    """Gain from relaxing exactly what the sentence names."""
    gains: dict[str, float]

    @property
    def threshold(self) -> float:
        """Half of the best gain."""
        return max(self.gains.values()) / 2

    @property
    def is_right(self) -> bool:
        """Whether the named cause gives at least half of the best gain."""
        return self.gain >= self.threshold


def build_run(case: Case) -> RunSpec:
    """Parse a case as an experiment file, and return its only run."""
    document = Document("case.yaml", case.build_experiment())
    return expand(parse_experiment(document, Path("case.yaml"), _get_catalogue()))[0]


def simulate_losses(case: Case, target: float) -> list[tuple[float, float]]:
    """Return the time and the value of each new minimum of the test loss, until it reaches `target`."""
    run = build_run(case)
    objective = Objective.from_run(run)
    evaluator = Evaluator(run, objective, FinalModel(objective, Path(), run.horizon.time))
    rows = evaluator.evaluations.tables["metrics"]
    curve: list[tuple[float, float]] = []

    def has_reached_target() -> bool:
        return bool(rows) and max(row["loss"] for row in rows[-2:]) <= target

    simulate(
        run, partial(make_algorithm, run.algorithm), objective, evaluator.add_snapshot,
        evaluate=evaluator.evaluate_replicas, finished=has_reached_target,
    )  # fmt: skip
    means = [row for row in rows if row["node"] == MEAN]
    for row in means or rows:
        if not curve or row["loss"] < curve[-1][1]:
            curve.append((row["time"], row["loss"]))
    return curve


def compute_digest(case: Case) -> str:
    """Return the key under which the results of a case are stored."""
    return hashlib.sha256(repr(case.build_experiment()).encode()).hexdigest()[:16]


def get_curve(checkpoint: Checkpoint, case: Case, target: float = -math.inf) -> list[tuple[float, float]]:
    """Return the stored result of `simulate_losses`."""
    return list(checkpoint.get(f"{compute_digest(case)} {target}", partial(simulate_losses, case, target)))


def tune(checkpoint: Checkpoint, case: Case) -> Case:
    """Raise the learning rate for as long as that lowers the loss."""
    lowest = math.inf
    for lr in LEARNING_RATES:
        trial = replace(case, lr=lr)
        loss = min((loss for _, loss in get_curve(checkpoint, trial)), default=math.inf)
        if loss >= lowest:
            break
        lowest = loss
        case = trial
    return case


def get_target(checkpoint: Checkpoint, case: Case) -> float:
    """Return the target loss of a case."""
    _, lowest = get_curve(checkpoint, case)[-1]
    return TARGET_MARGIN * lowest if case.is_tuned else lowest


def measure_gain(checkpoint: Checkpoint, case: Case, relaxed: Case) -> float:
    """Return the gain in the time to the target of `case`; 0 if `relaxed` is no faster."""
    baseline = get_curve(checkpoint, case)
    if len(baseline) < MIN_EVALUATIONS or relaxed == case:
        return 0.0
    target = get_target(checkpoint, case)
    curve = get_curve(checkpoint, relaxed, target)
    if not curve or not curve[-1][1] <= target < curve[0][1]:
        return 0.0
    return max(0.0, interpolate_time(baseline, target) / interpolate_time(curve, target) - 1)


def interpolate_time(curve: Sequence[tuple[float, float]], target: float) -> float:
    """Return the time at which a curve reaches a loss."""
    times, losses = np.transpose(curve[::-1])
    return float(np.interp(target, losses, times))


def get_work(case: Case, cause: str) -> pd.Series[float]:
    """Return each worker's number of samples for the cause `data`, and otherwise its slowdown."""
    if cause == "data":
        return pd.DataFrame(count_classes(build_run(case))).groupby("node")["samples"].sum()
    return pd.Series(case.slowdown)


def list_relaxations(case: Case) -> dict[str, Case]:
    """Return a relaxed variant for every cause that a case has."""
    variants = {cause: case.relax(cause) for cause in case.costs}
    if len(set(case.slowdown.values())) > 1:
        variants["straggler"] = case.relax_workers([str(get_work(case, "straggler").idxmax())])
    if "quantity" in case.partition:
        variants["data"] = case.relax_workers([str(get_work(case, "data").idxmax())])
    return variants


def relax_named(case: Case, item: Bottleneck) -> Case:
    """Relax what a sentence names, and nothing else."""
    if item.cause in ("straggler", "data", "stage", "peer") and item.is_dominant:
        return case.relax_workers([item.subject])
    if item.cause in ("straggler", "data"):
        work = get_work(case, item.cause)
        return case.relax_workers(list(work.index[work > work.min()]) or list(work.index))
    if item.cause == "bandwidth" and item.is_dominant:
        return case.relax_link(item.subject)
    cause = _RELAXED_AS.get(item.cause, item.cause)
    return case.relax(cause) if cause in case.costs else case


def draw_case(checkpoint: Checkpoint, seed: int, suite: str) -> Case:
    """Return the first case of a seed in which a cause matters. In the linear suite, that must be the planted one."""
    for attempt in range(MAX_ATTEMPTS):
        case = generate_case(seed, attempt, suite)
        if case.is_tuned:
            case = tune(checkpoint, case)
        if suite == "failures":
            case = add_failure(case)
        variants = list_relaxations(case)
        causes = [get_planted_cause(seed)] if suite == "linear" else list(variants)
        if any(measure_gain(checkpoint, case, variants[cause]) >= MIN_PLANTED_GAIN for cause in causes):
            return case
    raise RuntimeError(f"seed {seed} has no case in which a cause matters")


def record_case(case: Case, target: float, engine: str, directory: Path) -> Comparison:
    """Run a case on an engine, unless `directory` has its records, and analyse them."""
    run = replace(build_run(case), engine=engine)
    run = replace(run, horizon=replace(run.horizon, metric="loss", target=target, sustain=1))
    run_dir = RunDir.for_run(directory / engine / compute_digest(case), run)
    if not run_dir.done:
        kernel = require_kernel([run]) if engine == "virtual" else None
        if create_engine(run, lambda _: None, kernel, jobs=1, timeout=600, keep_going=True).run([(run, run_dir)]):
            raise RuntimeError(f"seed {case.seed} failed: {run_dir.error_message}")
    return Comparison(load_single_run(run, run_dir.path))


def score_seed(checkpoint: Checkpoint, seed: int, engine: str, directory: Path, suite: str = "linear") -> Outcome:
    """Generate an experiment, and measure the gain of each cause and of the one that its sentence names."""
    case = draw_case(checkpoint, seed, suite)
    gains = {cause: measure_gain(checkpoint, case, relaxed) for cause, relaxed in list_relaxations(case).items()}
    comparison = record_case(case, get_target(checkpoint, case), engine, directory)
    item = comparison.bottlenecks.get(case.algorithm, Bottleneck("idle"))
    gain = measure_gain(checkpoint, case, relax_named(case, item))
    sentence = describe_bottleneck(comparison, case.algorithm)
    return Outcome(get_planted_cause(seed), _RELAXED_AS.get(item.cause, item.cause), sentence, gain, gains)


def print_matrix(title: str, causes: Sequence[str], outcomes: Sequence[Outcome]) -> None:
    """Print how often each cause was named, with a row for each value of `causes`."""
    rows = pd.Series(causes)
    matrix = pd.crosstab(rows, pd.Series([outcome.named for outcome in outcomes]))
    matrix = matrix.reindex(columns=[*CAUSES, "failure", UNKNOWN], fill_value=0)
    matrix["right"] = pd.Series([outcome.is_right for outcome in outcomes]).groupby(rows).sum()
    matrix["total"] = rows.value_counts()
    matrix = matrix.reindex([*CAUSES, "failure"], fill_value=0).rename_axis(index=None, columns=None)
    print(f"\n{title} (rows) against the named cause (columns)")
    print(matrix.astype(str).replace("0", ".").to_string())


def main() -> None:
    """Score all cases, and print the confusion matrices and the controls."""
    parser = make_parser(__doc__, "bottlenecks")
    parser.add_argument("--suite", choices=SUITES, default="linear")
    parser.add_argument("--cases", type=int, default=10 * len(CAUSES))
    parser.add_argument("--first", type=int, default=0, help="seed of the first case")
    parser.add_argument("--engine", choices=("sim", "virtual"), default="sim")
    args = parser.parse_args()
    checkpoint = Checkpoint(args.output, args.budget)
    outcomes = []
    for seed in range(args.first, args.first + args.cases):
        outcome = score_seed(checkpoint, seed, args.engine, args.output.with_suffix(""), args.suite)
        outcomes.append(outcome)
        best = ", ".join(f"{cause} {gain:.0%}" for cause, gain in pd.Series(outcome.gains).nlargest(3).items())
        verdict = "right" if outcome.is_right else "MISS "
        print(f"{seed:5} {verdict} {outcome.gain:4.0%} ({best}) {outcome.sentence}", flush=True)

    gains = pd.DataFrame([outcome.gains for outcome in outcomes])
    print_matrix("Planted cause", [outcome.planted for outcome in outcomes], outcomes)
    print_matrix("Cause with the best gain", list(gains.idxmax(axis=1)), outcomes)
    num_right = sum(outcome.is_right for outcome in outcomes)
    num_unknown = sum(outcome.named == UNKNOWN for outcome in outcomes)
    num_named = len(outcomes) - num_unknown
    print(f"\nRight: {num_right} of {len(outcomes)} ({num_right / len(outcomes):.1%})")
    print(f"Wrong: {num_named - num_right}; no cause named: {num_unknown}")
    is_right = gains.ge([outcome.threshold for outcome in outcomes], axis=0)
    print(f"Control, always naming {is_right.mean().idxmax()} (the best constant): {is_right.mean().max():.1%}")
    print(f"Control, a random cause of the experiment: {(is_right.sum(axis=1) / gains.count(axis=1)).mean():.1%}")
    required = 0.95 if args.suite == "linear" else 0.9
    raise SystemExit(int(num_right < required * num_named or 5 * num_unknown > len(outcomes)))


if __name__ == "__main__":
    main()
