"""Run the study on CIFAR-10 of docs/transfer.md, and check its SSGD against a plain PyTorch loop.

    cifar.py            complete the experiment, run the plain loop, and save the summary
    cifar.py plain      run only the plain loop
    cifar.py save       save the summary of the runs that have finished

The loop has SSGD's model, data, total batch and schedule. It normalises the whole batch at once and keeps running
statistics, whereas SSGD's workers normalise their own batches and the testbed recomputes the statistics.
"""

from __future__ import annotations

import argparse
import json
import runpy
import subprocess
import sys
from pathlib import Path

import numpy as np
import torch
import yaml
from torch.utils.data import DataLoader, Dataset

from testbed.atomic_write import write_atomically
from testbed.errors import UserError
from testbed.paths import PROJECT, list_custom_templates
from testbed.record import load
from testbed.tools.studies.manual.cifar import summarise_cifar
from testbed.workload.backends.malloc_tuning import tune_malloc

MAX_GAP = 0.015
"""Largest accepted difference between the final accuracies of SSGD and the plain loop."""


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


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", nargs="?", choices=["plain", "save"])
    parser.add_argument("--file", type=Path, default=list_custom_templates()["cifar"])
    parser.add_argument("--results", type=Path, default=PROJECT / "results")
    parser.add_argument("--save", type=Path, default=PROJECT / "results" / "published" / "cifar.json")
    args = parser.parse_args()
    plain = args.results / f"{args.file.stem}-plain.json"

    if args.part is None:
        command = [sys.executable, "-m", "testbed", "run", args.file, "--rerun-stale", "--results", args.results]
        if code := subprocess.run(command, check=False).returncode:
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
