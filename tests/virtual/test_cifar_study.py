"""The templates `cifar` and `cifar-equal-time` and their studies run from end to end, on generated images."""

import math
import runpy

import pytest

from docs.generators.cifar import ONE_WORKER, CifarStudy, summarise_cifar
from testbed.errors import UserError
from testbed.paths import PROJECT
from testbed.record import load
from testbed.workload.seeding import seed_global_rngs
from tests.support.cli import run_cli, run_without_report
from tests.support.generated_cifar import install_generated_cifar

RESNET18_BYTES = 4 * 11_173_962
SHORT = ("seeds=1", "workload.batch_size=5", "horizon.epochs=2", "algorithms.fedavg.local_steps=2", "compute.step=3 s")


@pytest.mark.slow
def test_study_on_generated_images(kernel, tmp_path, monkeypatch):
    monkeypatch.setenv("TESTBED_KERNEL", str(kernel))
    with install_generated_cifar(tmp_path):
        assert run_cli(tmp_path, "new", "experiment", "mine.yaml", "--template", "cifar").returncode == 0
        result = run_without_report(tmp_path, "mine.yaml", "--name=short", *(f"--set={item}" for item in SHORT))
        assert result.returncode == 0, result.stderr
        with seed_global_rngs(0):
            plain = runpy.run_path(str(PROJECT / "benchmarks/cifar.py"))["train_plain"](tmp_path / "mine.yaml")
        results = load(tmp_path / "results" / "short")
        summarise_cifar(results, plain).write(tmp_path / "summary.json")

    study = CifarStudy.read(tmp_path / "summary.json")
    assert set(study.names) >= {"nbsync", "netmax", "fedavg", "adpsgd", "ssgd", "local"}
    assert len(study.plain) == 24
    assert (results.metrics.groupby("algorithm")["loss"].nunique() > 1).all()
    for run in study.runs:
        assert run.epochs[-1] >= 2
        assert run.target_times == [math.inf, math.inf]  # the labels are unrelated to the images
    assert study.get_runs("local")[0].bytes_between_sites == 0
    # 100 samples take three rounds of 40. In each, six remote workers receive the model and send a gradient.
    assert study.get_runs("ssgd")[0].bytes_between_sites == pytest.approx((3 * 2 - 1) * 6 * RESNET18_BYTES, rel=0.001)


@pytest.mark.slow
def test_study_at_equal_time_on_generated_images(kernel, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("TESTBED_KERNEL", str(kernel))
    script = runpy.run_path(str(PROJECT / "benchmarks/cifar.py"))
    summary = tmp_path / "summary.json"
    short = ["seeds=1", "workload.batch_size=5", "compute.step=70 s", "horizon.evaluate_every=300 s"]
    short.append("workload.payload=400 kB")
    with install_generated_cifar(tmp_path):
        assert run_cli(tmp_path, "new", "experiment", "mine.yaml", "--template", "cifar-equal-time").returncode == 0
        for name, file in (("eight", "mine.yaml"), ("one", str(script["ONE_WORKER_FILE"]))):
            result = run_without_report(tmp_path, file, f"--name={name}", *(f"--set={item}" for item in short))
            assert result.returncode == 0, result.stderr
            assert script["save_equal_time"]([tmp_path / "results" / name], summary, merge=True) == 1
        with pytest.raises(UserError, match="add --merge"):
            script["save_equal_time"]([tmp_path / "results" / "one"], summary, merge=False)

    runs = {run.label: run for run in CifarStudy.read(summary).runs}
    assert runs.keys() == {"nbsync", "netmax", "fedavg", "adpsgd", "ssgd", "allreduce", ONE_WORKER}
    assert all(900 < run.times[-1] <= 1200 for run in runs.values())
    # The slowest worker takes 210 s, so five rounds of 40 samples fit. An epoch has 50.
    assert runs["ssgd"].epochs[-1] == 4
    assert runs["allreduce"].epochs[-1] == 4.6  # is scored at the deadline, when six workers have taken another step
    assert runs["ssgd"].cosine_epochs == 5.4
    assert "ssgd does not fit seed 1; set its lr_cosine to 4 epochs" in capsys.readouterr().out
    assert runs[ONE_WORKER].epochs[-1] == 1200 // 70 * 5 / 50
    assert runs[ONE_WORKER].bytes_between_sites == 0
