"""How soon does the single worker of break-even-alone.yaml reach its targets with Muon? A plain PyTorch loop.

    python experiments/break-even/muon.py results/published/break-even-muon.json

The testbed has no Muon, and supplies only the images here. The model, the step time, the average of recent models and
the evaluations are those of the experiment. Muon updates the hidden layer's weights, and Adam the other parameters.
The same loop also tunes Nesterov momentum, to separate the effect of Muon from that of the loop and its search.

Each optimiser gets 20 trials on a tenth of the training images, and its best three are repeated with another seed.
The step time includes nothing for the optimiser, although Muon's step costs more than Nesterov's.
"""

import json
import math
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import torch
from torch import Tensor, nn
from torch.optim.swa_utils import AveragedModel

from testbed import load_dataset

SECONDS_PER_IMAGE = 0.3 / 16
EVALUATE_EVERY = 20
TIME_LIMIT = 3600
SUSTAIN = 3
TARGETS = (0.85, 0.86, 0.87)
AVERAGE_POWER = 8
SEEDS = range(21, 31)
TRIAL_SEED, REPEAT_SEED = 1001, 1002
NUM_TRIALS, NUM_REPEATS = 20, 3
SPACES = {
    "muon": {"batch_size": (16, 256), "lr": (0.005, 0.15), "adam_lr": (0.001, 0.03)},
    "nesterov": {"batch_size": (8, 128), "lr": (0.002, 0.06)},
}
"""The range of each setting, which is searched on a logarithmic scale."""

Settings = dict[str, float]


class Images(NamedTuple):
    inputs: Tensor
    labels: Tensor

    def select(self, rows: Tensor) -> "Images":
        return Images(self.inputs[rows], self.labels[rows])


def load_images() -> tuple[Images, Images]:
    """Return the training and the test set, standardised as in the testbed."""
    data = load_dataset("fashion-mnist")
    parts = []
    for pixels, labels in ((data.train_inputs, data.train_labels), (data.test_inputs, data.test_labels)):
        inputs = torch.tensor(pixels).flatten(1) / 255
        parts.append(Images((inputs - 0.2860) / 0.3530, torch.tensor(labels).long()))
    return parts[0], parts[1]


def build_optimisers(model: nn.Module, name: str, settings: Settings) -> list[torch.optim.Optimizer]:
    if name == "nesterov":
        return [torch.optim.SGD(model.parameters(), settings["lr"], momentum=0.9, nesterov=True)]
    hidden, *others = model.parameters()
    return [torch.optim.Muon([hidden], settings["lr"], weight_decay=0), torch.optim.Adam(others, settings["adam_lr"])]


def update_average(average: Tensor, current: Tensor, num_averaged: Tensor | int) -> Tensor:
    """Polynomial-decay averaging, as in `centralised`."""
    return average + (AVERAGE_POWER + 1) / (AVERAGE_POWER + num_averaged + 1) * (current - average)


def iter_accuracies(name: str, settings: Settings, seed: int, train: Images, test: Images) -> Iterator[float]:
    """Train, and yield the accuracy of the averaged model at each evaluation."""
    torch.manual_seed(seed)
    model = nn.Sequential(nn.Linear(784, 64), nn.ReLU(), nn.Linear(64, 10))
    average = AveragedModel(model, avg_fn=update_average)
    optimisers = build_optimisers(model, name, settings)
    batch_size = int(settings["batch_size"])
    num_epochs = math.ceil(TIME_LIMIT / SECONDS_PER_IMAGE / len(train.labels))
    order = torch.cat([torch.randperm(len(train.labels)) for _ in range(num_epochs)])
    num_used = 0
    for time in range(EVALUATE_EVERY, TIME_LIMIT + 1, EVALUATE_EVERY):
        while (num_used + batch_size) * SECONDS_PER_IMAGE <= time:
            batch = train.select(order[num_used : num_used + batch_size])
            num_used += batch_size
            model.zero_grad()
            nn.functional.cross_entropy(model(batch.inputs), batch.labels).backward()
            for optimiser in optimisers:
                optimiser.step()
            average.update_parameters(model)
        with torch.no_grad():
            num_correct = (average(test.inputs).argmax(1) == test.labels).sum().item()
        yield num_correct / len(test.labels)


def measure_times(accuracies: Iterator[float]) -> dict[float, float]:
    """Return the time of the first of `SUSTAIN` consecutive evaluations that meet each target, or infinity."""
    times = dict.fromkeys(TARGETS, math.inf)
    history = []
    for accuracy in accuracies:
        history.append(accuracy)
        for target in TARGETS:
            if len(history) >= SUSTAIN and min(history[-SUSTAIN:]) >= target:
                times[target] = min(times[target], (len(history) - SUSTAIN + 1) * EVALUATE_EVERY)
        if max(times.values()) < math.inf:
            break
    return times


def tune(name: str, images: Images) -> Settings:
    """Return the settings that reach the highest target first on validation data."""
    order = torch.randperm(len(images.labels), generator=torch.Generator().manual_seed(TRIAL_SEED))
    split = len(order) // 10
    validation, train = images.select(order[:split]), images.select(order[split:])

    def run_trial(settings: Settings, seed: int) -> float:
        return measure_times(iter_accuracies(name, settings, seed, train, validation))[max(TARGETS)]

    space = SPACES[name]
    trials = []
    for point in torch.quasirandom.SobolEngine(len(space), scramble=True, seed=TRIAL_SEED).draw(NUM_TRIALS).tolist():
        settings = {}
        for (key, (low, high)), position in zip(space.items(), point, strict=True):
            settings[key] = float(f"{low * (high / low) ** position:.3g}")
        settings["batch_size"] = round(settings["batch_size"])
        trials.append((run_trial(settings, TRIAL_SEED), settings))
    finalists = sorted(trials, key=lambda trial: trial[0])[:NUM_REPEATS]
    _, best = min(finalists, key=lambda trial: trial[0] + run_trial(trial[1], REPEAT_SEED))
    return best


def main(output: Path) -> None:
    torch.set_num_threads(1)
    train, test = load_images()
    summary = {}
    for name in SPACES:
        settings = tune(name, train)
        runs = {seed: measure_times(iter_accuracies(name, settings, seed, train, test)) for seed in SEEDS}
        times = {target: {seed: run[target] for seed, run in runs.items()} for target in TARGETS}
        summary[name] = {"settings": settings, "times": times}
        print(name, settings, {target: sorted(times[target].values()) for target in TARGETS}, flush=True)
    protocol = {"torch": torch.__version__, "time_limit": TIME_LIMIT, "evaluate_every": EVALUATE_EVERY}
    output.write_text(json.dumps(protocol | {"optimisers": summary}) + "\n")


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    main(Path(sys.argv[1]))
