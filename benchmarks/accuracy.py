"""What a model reaches on a data set when one worker trains it alone, to hold against published numbers.

    python benchmarks/accuracy.py mnist cnn --lr 0.1 --samples 120000

It takes the same steps and the same evaluation as a run does, on one thread, and knows neither network nor clock.
"""

from __future__ import annotations

import argparse
import time

from testbed.compute.determinism import pin_arithmetic
from testbed.spec.run import Workload

STEPS = 100
"""between two looks at the loss."""


def arguments() -> argparse.Namespace:
    """The command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("data")
    parser.add_argument("model")
    parser.add_argument("--batch", type=int, default=32)
    parser.add_argument("--lr", type=float, default=0.1)
    parser.add_argument("--momentum", type=float, default=0.0)
    parser.add_argument("--optimiser", default="sgd", help="sgd, nesterov, adam or adamw")
    parser.add_argument("--clip", type=float, help="the largest norm of a gradient")
    parser.add_argument("--samples", type=int, default=300_000, help="to train on, the same ones again if need be")
    parser.add_argument("--seed", type=int, default=1)
    return parser.parse_args()


def main() -> None:
    """Train, evaluate, print one line."""
    given = arguments()
    pin_arithmetic()
    import torch

    from testbed.compute.snapshot import Snapshot, evaluate
    from testbed.workload.objective import Objective
    from testbed.workload.optimiser import Optimiser

    torch.set_num_threads(1)
    load = Workload(
        given.data, given.model, given.batch, given.lr, given.momentum, optimiser=given.optimiser, clip=given.clip
    )
    objective = Objective(load, 1, given.seed)
    model, optimiser = objective.initial, Optimiser(load)
    steps, done, loss = given.samples // given.batch, 0, 0.0
    began = time.thread_time()
    while done < steps:
        now = min(STEPS, steps - done)
        model, loss = objective.train(model, 0, done * given.batch, now, optimiser=optimiser)
        model, done = model.copy(), done + now
    trained = time.thread_time() - began
    *_, found = evaluate(objective, Snapshot("alone", 0.0, 0, done * given.batch, model))
    assert found is not None
    share = f"{found.accuracy:.2%}" if found.accuracy is not None else "none"
    print(
        f"{given.data} {given.model}: accuracy {share}, test loss {found.loss:.4f}, last batch {loss:.4f} after "
        f"{done * given.batch:,} samples ({done * given.batch / len(objective.data.train_labels):.1f} epochs), "
        f"{trained:.0f} s"
    )


if __name__ == "__main__":
    main()
