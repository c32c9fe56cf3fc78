"""Compare adaptive evaluation with full evaluation.

    python benchmarks/evaluation.py [SCENARIO ...] [--seeds 50]
    python benchmarks/evaluation.py --cost cnn [--target 85%]

The first form prints the median time to target in both modes, for softmax regression on Fashion-MNIST. Evaluation does
not affect training, so each run is simulated once and evaluated twice. The exit code is 1 if the medians differ by more
than 2%. The second form trains a model with AD-PSGD for five epochs with 50 evaluations, and prints their cost.
"""

import math
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING, Any

from checkpoint import Checkpoint, make_parser

from testbed.compute.determinism import enable_determinism

if TYPE_CHECKING:
    from testbed.spec.run import RunSpec

TOLERANCE = 0.02
SCENARIOS: dict[str, tuple[str, Any, dict[str, Any]]] = {
    "server": ("ssgd", "iid", {"target": "76%", "evaluate_every": "0.3 s"}),
    "loss": ("ssgd", "iid", {"target": {"loss": 0.75}, "evaluate_every": "0.3 s"}),
    "workers": ("adpsgd", "iid", {"target": "75%", "score": "workers"}),
    "non-iid": ("adpsgd", {"classes": 4}, {"target": "68%", "score": "workers", "sustain": 3}),
}
"""Algorithm, partition and horizon of each scenario."""


def build_run(algorithm: str, partition: Any, horizon: dict[str, Any], model: str = "softmax") -> RunSpec:
    """Return a run with eight workers and steps of 100 ms."""
    from testbed.node.algorithm_loader import build_catalogue
    from testbed.spec.loader.sweep import parse_sweep
    from testbed.spec.parsing.yaml_loader import Document

    lr = 0.01 if model == "softmax" else 0.05
    experiment = {
        "network": {"preset": "star", "workers": 8, "links": {"bandwidth": "1 Gbit/s", "rtt": "2 ms"}},
        "workload": {"data": "fashion-mnist", "model": model, "batch_size": 32, "lr": lr, "partition": partition},
        "compute": {"step": "100 ms", "jitter": {"lognormal": 0.1}},
        "algorithms": [algorithm],
        "horizon": {"time": "60 s", "evaluate_every": "0.3 s", "evaluation": "adaptive", **horizon},
        "engine": "sim",
        "sim": {"model": "flow"},
    }
    return parse_sweep(Document("evaluation.yaml", experiment), Path("evaluation.yaml"), build_catalogue()).runs[0]


def measure(run: RunSpec, modes: tuple[str, ...], until_target: bool) -> dict[str, dict[str, float]]:
    """Return the time to target, test samples, training samples and CPU seconds of each mode of evaluation."""
    import pandas as pd

    from testbed.analysis.measures.curves import compute_scores, compute_time_to_target
    from testbed.compute.final_model import FinalModel
    from testbed.engines.sim.evaluator import Evaluator
    from testbed.engines.sim.simulate import simulate
    from testbed.node.algorithm_loader import make_algorithm
    from testbed.spec.metric import METRICS
    from testbed.workload.objective import Objective

    objective, horizon, metric = Objective.from_run(run), run.horizon, METRICS[run.horizon.metric]
    final_model, seconds = FinalModel(objective, Path(), horizon.time), dict.fromkeys((*modes, "gradients"), 0.0)
    runs = {mode: replace(run, horizon=replace(horizon, evaluation=mode)) for mode in modes}
    evaluators = {mode: Evaluator(runs[mode], objective, final_model) for mode in modes}

    def timed(key: str, function: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        start = time.process_time()
        result = function(*args, **kwargs)
        seconds[key] += time.process_time() - start
        return result

    def call_all(method: str, *args: Any) -> None:
        for mode, evaluator in evaluators.items():
            timed(mode, getattr(evaluator, method), *args)

    objective.compute_gradient = partial(timed, "gradients", objective.compute_gradient)  # type: ignore[method-assign]
    result = simulate(
        run, partial(make_algorithm, run.algorithm), objective, partial(call_all, "add_snapshot"),
        evaluate=partial(call_all, "evaluate_replicas"),
        finished=lambda: until_target and all(item.evaluations.target_reached for item in evaluators.values()),
    )  # fmt: skip
    if not until_target:
        call_all("evaluate_final_replicas", result.end_time, result.num_samples)
    outcomes = {}
    for mode, evaluator in evaluators.items():
        rows = pd.DataFrame(evaluator.evaluations.metrics).assign(algorithm="", seed=0)
        steps = compute_scores(rows, horizon.time, metric, horizon.score)
        crossing = compute_time_to_target(steps, horizon.target, horizon.time, metric, horizon.sustain).iloc[0]
        outcomes[mode] = {
            "time": float(crossing["time"]) if crossing["reached"] else math.inf, "score": steps["score"].iloc[-1],
            "tested": float(rows["test_samples"].sum()), "trained": result.num_samples, "cpu": seconds[mode],
            "gradient cpu": seconds["gradients"],
        }  # fmt: skip
    return outcomes


def print_cost(model: str, target: str) -> None:
    """Print the cost of 50 evaluations of eight replicas, relative to the gradients of five epochs."""
    horizon = {"time": "125 s", "evaluate_every": "2.35 s", "samples": 300_000, "target": target, "score": "workers"}
    cost = measure(build_run("adpsgd", "iid", horizon, model), ("adaptive",), until_target=False)["adaptive"]
    print(f"{target} after {cost['time']:g} s, finally {cost['score']:.1%}")
    print(f"gradients: {cost['trained']:,.0f} samples, {cost['gradient cpu']:.1f} s")
    print(f"evaluation: {cost['tested']:,.0f} samples, {cost['cpu']:.1f} s")
    print(f"together {1 + cost['cpu'] / cost['gradient cpu']:.2f}x the gradients")


def main() -> None:
    """Print the comparison."""
    enable_determinism()  # before NumPy and PyTorch are imported
    parser = make_parser(__doc__, "evaluation")
    parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS))
    parser.add_argument("--seeds", type=int, default=50)
    parser.add_argument("--cost", metavar="MODEL")
    parser.add_argument("--target", default="85%")
    args = parser.parse_args()
    if args.cost:
        return print_cost(args.cost, args.target)
    checkpoint, errors = Checkpoint(args.output, args.budget), []
    print(f"{'':10}{'full':>8}{'adaptive':>10}{'error':>8}{'same time':>11}{'samples':>9}")
    for name in args.scenarios:
        run = build_run(*SCENARIOS[name])
        results = [
            checkpoint.get(f"{name} {seed}", partial(measure, replace(run, seed=seed), ("full", "adaptive"), True))
            for seed in range(1, args.seeds + 1)
        ]
        full, adaptive = (median(result[mode]["time"] for result in results) for mode in ("full", "adaptive"))
        num_equal = sum(result["full"]["time"] == result["adaptive"]["time"] for result in results)
        fraction = median(result["adaptive"]["tested"] / result["full"]["tested"] for result in results)
        errors.append(adaptive / full - 1)
        print(f"{name:10}{full:8.2f}{adaptive:10.2f}{errors[-1]:+8.1%}{num_equal:8}/{args.seeds}{fraction:9.0%}")
    raise SystemExit(not all(abs(error) <= TOLERANCE for error in errors))


if __name__ == "__main__":
    main()
