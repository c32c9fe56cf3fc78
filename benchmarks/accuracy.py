"""Measure single-worker accuracy of a model on a dataset, for comparison with published results.

    python benchmarks/accuracy.py mnist cnn --lr 0.1 --samples 120000

Uses the same training and evaluation code as a run, on one thread and without a network.
"""

import argparse
import time

from testbed.compute.determinism import enable_determinism
from testbed.spec.run import Workload

STEPS_PER_CALL = 100
"""Training steps per call to the objective."""


def parse_args() -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("data")
    parser.add_argument("model")
    parser.add_argument("--batch", type=int, default=32)
    parser.add_argument("--lr", type=float, default=0.1)
    parser.add_argument("--momentum", type=float, default=0.0)
    parser.add_argument("--optimiser", default="sgd", help="sgd, nesterov, adam or adamw")
    parser.add_argument("--clip", type=float, help="maximum gradient norm")
    parser.add_argument("--samples", type=int, default=300_000, help="total training samples over all epochs")
    parser.add_argument("--seed", type=int, default=1)
    return parser.parse_args()


def main() -> None:
    """Train and evaluate the model, and print the result."""
    args = parse_args()
    enable_determinism()
    import torch

    from testbed.compute.snapshot import Snapshot, evaluate
    from testbed.workload.objective import Objective
    from testbed.workload.optimiser import Optimiser

    torch.set_num_threads(1)
    workload = Workload(
        args.data, args.model, args.batch, args.lr, args.momentum, optimiser=args.optimiser, clip=args.clip
    )
    objective = Objective(workload, 1, args.seed)
    model, optimiser = objective.initial, Optimiser(workload)
    total_steps, step, loss = args.samples // args.batch, 0, 0.0
    start = time.thread_time()
    while step < total_steps:
        num_steps = min(STEPS_PER_CALL, total_steps - step)
        model, loss = objective.train(model, 0, step * args.batch, num_steps, optimiser=optimiser)
        model, step = model.copy(), step + num_steps
    cpu_time = time.thread_time() - start
    *_, metrics = evaluate(objective, Snapshot("w1", 0.0, 0, step * args.batch, model))
    assert metrics is not None
    accuracy = f"{metrics.accuracy:.2%}" if metrics.accuracy is not None else "none"
    print(
        f"{args.data} {args.model}: accuracy {accuracy}, test loss {metrics.loss:.4f}, last batch {loss:.4f} after "
        f"{step * args.batch:,} samples ({step * args.batch / len(objective.data.train_labels):.1f} epochs), "
        f"{cpu_time:.0f} s"
    )


if __name__ == "__main__":
    main()
