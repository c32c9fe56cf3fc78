"""Run a study on CIFAR-10. By default, every algorithm has 24 epochs, and a plain PyTorch loop checks SSGD.

    cifar.py            complete the experiment, run the plain loop, and save the summary
    cifar.py plain      run only the plain loop
    cifar.py save       save the summary of the runs that have finished

The loop has SSGD's model, data, total batch and schedule. It normalises the whole batch at once and keeps running
statistics, whereas SSGD's workers normalise their own batches and the testbed recomputes the statistics.

With --equal-time, every algorithm has 1,200 s instead. One worker with all the images replaces the plain loop. The exit
code is 1 if a schedule does not end within 10% of the deadline. To spread this study over several machines, run its
files with `testbed run --only LABEL --set "seeds=[N]"`, and add each part with `cifar.py save --equal-time --merge`.
"""

import argparse
import json
import runpy
import subprocess
import sys
from functools import reduce
from pathlib import Path

import numpy as np
import torch
import yaml
from torch.utils.data import DataLoader, Dataset

from docs.generators.cifar import CifarStudy, summarise_cifar
from testbed.errors import UserError
from testbed.paths import EXPERIMENTS, PROJECT, list_custom_templates
from testbed.record import load
from testbed.system.atomic_write import write_atomically
from testbed.system.malloc_tuning import tune_malloc

MAX_GAP = 0.015
"""Largest accepted difference between the final accuracies of SSGD and the plain loop."""
MAX_SCHEDULE_ERROR = 0.1
"""Largest accepted difference between the length of a cosine schedule and that of its run, relative to the run."""
ONE_WORKER_FILE = EXPERIMENTS / "protocol" / "cifar-equal-time-alone.yaml"


def measure_accuracy(net: torch.nn.Module, dataset: Dataset) -> float:
    net.eval()
    with torch.no_grad():
        hits = [net(images).argmax(1) == labels for images, labels in DataLoader(dataset, batch_size=128)]
    return torch.cat(hits).double().mean().item()


def train_plain(file: Path) -> list[float]:
    """Return the test accuracy after each epoch. The testbed's reading of the file is deliberately not used."""
    experiment = yaml.safe_load(file.read_text())
    workload = experiment["workload"]
    (ssgd,) = (entry["ssgd"] for entry in experiment["algorithms"] if "ssgd" in entry)
    num_workers = len(experiment["compute"]["slowdown"])

    torch.manual_seed(1)
    np.random.seed(1)
    data = runpy.run_path(str(file.with_name("augmented_cifar.py")))["load"]()
    net = runpy.run_path(str(file.with_name("resnet8.py")))["build"]()
    batches = DataLoader(data["train"], num_workers * workload["batch_size"], shuffle=True)
    optimiser = torch.optim.SGD(
        net.parameters(), lr=ssgd["lr"], momentum=ssgd["sgd_momentum"], weight_decay=workload["weight_decay"]
    )

    accuracies = []
    for epoch in range(1, experiment["horizon"]["epochs"] + 1):
        net.train()
        for images, labels in batches:
            optimiser.zero_grad()
            torch.nn.functional.cross_entropy(net(images), labels).backward()
            optimiser.step()
        optimiser.param_groups[0]["lr"] *= workload["lr_drops"].get(f"{epoch} epochs", 1)
        accuracies.append(measure_accuracy(net, data["test"]))
        print(f"plain loop, epoch {epoch}: {accuracies[-1]:.1%}", flush=True)
    return accuracies


def run_experiment(file: Path, results: Path, *options: str) -> int:
    command = [sys.executable, "-m", "testbed", "run", str(file), "--rerun-stale", "--results", str(results), *options]
    return subprocess.run(command, check=False).returncode


def save_equal_time(directories: list[Path], summary: Path, merge: bool) -> int:
    """Save the finished runs, and return 1 if a schedule does not fit its run."""
    stored = [load(directory) for directory in directories if directory.exists()]
    parts = [summarise_cifar(results) for results in stored if not results.done.empty]
    if not parts:
        raise UserError(f"{directories[0]} has no finished runs; omit `save` to run the study")
    old = CifarStudy.read(summary) if summary.exists() else parts[0]
    study = reduce(CifarStudy.merge, parts, old if merge else parts[0])
    if {(run.label, run.seed) for run in old.runs} - {(run.label, run.seed) for run in study.runs}:
        raise UserError(f"{summary} has runs that these results lack; add --merge to keep them, or use --save FILE")
    study.write(summary)

    for label, name in study.names.items():
        print(f"{name} ends at {study.compute_mean_accuracy(label):.1%}.")
    misfits = [
        run for run in study.runs if abs(run.cosine_epochs - run.epochs[-1]) > MAX_SCHEDULE_ERROR * run.epochs[-1]
    ]
    for run in misfits:
        print(
            f"The schedule of {run.label} does not fit seed {run.seed}; set its lr_cosine to {run.epochs[-1]:g} epochs."
        )
    return int(bool(misfits))


def run_equal_time(args: argparse.Namespace) -> int:
    files = [args.file, ONE_WORKER_FILE]
    if args.part is None:
        for file in files:
            if code := run_experiment(file, args.results, "--jobs=1"):  # an interruption then loses only one run
                return code
    return save_equal_time([args.results / file.stem for file in files], args.save, args.merge)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", nargs="?", choices=["plain", "save"])
    parser.add_argument("--equal-time", action="store_true", help="use the template cifar-equal-time instead of cifar")
    parser.add_argument("--merge", action="store_true", help="keep the summary's other runs; needs --equal-time")
    parser.add_argument("--file", type=Path, help="default: the template")
    parser.add_argument("--results", type=Path, default=PROJECT / "results")
    parser.add_argument("--save", type=Path, help="default: the template's summary in results/published")
    args = parser.parse_args()
    template = "cifar-equal-time" if args.equal_time else "cifar"
    args.file = args.file or list_custom_templates()[template]
    args.save = args.save or PROJECT / "results" / "published" / f"{template}.json"
    if args.merge and not args.equal_time:
        parser.error("--merge needs --equal-time")
    if args.equal_time and args.part == "plain":
        parser.error("the study at equal time has no plain loop; omit `plain` or --equal-time")
    if args.equal_time:
        return run_equal_time(args)

    plain = args.results / f"{args.file.stem}-plain.json"
    if args.part is None and (code := run_experiment(args.file, args.results)):
        return code
    if args.part != "save":
        torch.set_num_threads(1)
        tune_malloc()
        write_atomically(plain, json.dumps(train_plain(args.file)))
    if args.part == "plain":
        return 0
    if not plain.exists():
        parser.error(f"{plain} does not exist; run the part `plain` first")

    study = summarise_cifar(load(args.results / args.file.stem), json.loads(plain.read_text()))
    study.write(args.save)
    ssgd = study.compute_accuracy("ssgd")
    print(f"SSGD ends at {ssgd:.1%}, and the plain loop at {study.plain[-1]:.1%}.")
    return int(abs(ssgd - study.plain[-1]) > MAX_GAP)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (UserError, FileNotFoundError) as error:
        print(f"Error: {error}", file=sys.stderr)
        sys.exit(2)
