"""Tests of the template `resnet18`, on generated files in CIFAR's binary format."""

import runpy
from collections.abc import Iterator
from itertools import product
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from testbed.paths import list_custom_templates
from testbed.runner.loading import read_experiment
from testbed.workload.schedule import Position, compute_lr
from testbed.workload.seeding import seed_global_rngs
from tests.support.cli import run_cli, run_without_report
from tests.support.generated_cifar import IMAGES, install_generated_cifar

ALGORITHMS = ["nbsync", "netmax", "fedavg", "adpsgd", "ssgd"]


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("resnet18")
    assert run_cli(folder, "new", "experiment", "mine.yaml", "--template", "resnet18").returncode == 0
    with install_generated_cifar(tmp_path_factory.mktemp("cifar")):
        yield folder


def restore_pixels(tensor: object) -> bytes:
    channels_last = np.asarray(tensor).T * (0.2471, 0.2435, 0.2616) + (0.4914, 0.4822, 0.4465)
    return np.rint(255 * channels_last.T).astype(np.uint8).tobytes()


def test_loader_crops_and_flips_only_the_training_images(folder: Path) -> None:
    data = runpy.run_path(str(folder / "augmented_cifar.py"))["load"]()
    padded = np.pad(IMAGES[1, 3], ((0, 0), (4, 4), (4, 4)))
    expected = set()
    for top, left, direction in product(range(9), range(9), (1, -1)):
        expected.add(padded[:, top : top + 32, left : left + 32][:, :, ::direction].tobytes())
    with seed_global_rngs(0):
        assert {restore_pixels(data["train"][13][0]) for _ in range(2000)} == expected
    assert restore_pixels(data["test"][7][0]) == IMAGES[5, 7].tobytes()
    assert (data["train"][13][1], data["test"][7][1]) == (3, 7)


def test_file_states_the_standard_experiment(folder: Path) -> None:
    runs = read_experiment(folder / "mine.yaml", "sim").runs
    assert [run.algorithm.name for run in runs] == ALGORITHMS
    for run in runs:
        assert (run.workload.model, len(run.network.workers), run.max_samples) == ("resnet18-bn", 8, 64 * 50)
        rates = [compute_lr(run.workload, Position(50 * epoch)) / run.workload.lr for epoch in (31, 32, 47, 48)]
        assert rates == pytest.approx([1, 0.1, 0.1, 0.01])


def test_network_and_settings_are_those_of_the_study(folder: Path) -> None:
    study = {run.algorithm.label: run for run in read_experiment(list_custom_templates()["cifar"], "sim").runs}
    for run in read_experiment(folder / "mine.yaml", "sim").runs:
        tuned = study[run.algorithm.label]
        assert (run.network, run.compute, run.algorithm.hyper) == (tuned.network, tuned.compute, tuned.algorithm.hyper)
        assert (run.workload.lr, run.workload.momentum) == (tuned.workload.lr, tuned.workload.momentum)


@pytest.mark.exhaustive
def test_missing_images_name_the_command(folder: Path, tmp_path: Path) -> None:
    result = run_cli(folder, "check", "mine.yaml", XDG_CACHE_HOME=str(tmp_path))
    assert result.returncode == 2
    assert "testbed data get cifar10" in result.stderr


@pytest.mark.exhaustive
@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_algorithm_trains(folder: Path, algorithm: str) -> None:
    settings = (
        "workload.batch_size=2", f"algorithms.{algorithm}.lr=0.001", "algorithms.fedavg.local_steps=2",
        "horizon.epochs=1", "horizon.evaluate_every=10 s",
    )  # fmt: skip
    if algorithm == "nbsync":  # its workers would finish the epoch before the first model has been sent
        settings += ("compute.step=5 s",)
    options = [f"--set={setting}" for setting in settings]
    result = run_without_report(folder, "mine.yaml", "--engine=sim", "--only", algorithm, "--name", algorithm, *options)
    assert result.returncode == 0, result.stderr
    (file,) = folder.glob(f"results/{algorithm}*/*/seed=1/metrics.parquet")
    losses = pd.read_parquet(file)["loss"]
    assert np.isfinite(losses).all() and losses.nunique() > 1
