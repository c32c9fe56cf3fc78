"""Tests for worker containers assembled from the installed environment."""

import json

import pandas as pd
import pytest

from testbed.engines.virtual.installed_containers import select_mounts
from testbed.spec.run import Container
from tests.support.cli import run_cli
from tests.support.small_runs import make_scenario_run, make_small_run, run_virtual

INSTALLED = Container("")


def test_workers_are_isolated_from_each_other(kernel, tmp_path, monkeypatch):
    monkeypatch.delattr("os.pidfd_open", raising=False)  # as in conda's Python
    (run_dir,), _ = run_virtual(kernel, tmp_path, [make_scenario_run("inspect_container", 5, container=INSTALLED)])
    assert run_dir.failure is None
    notes = pd.read_parquet(run_dir.table_path("notes"))
    for kind in ("mnt", "pid", "net", "uts", "ipc"):
        assert notes[notes["name"] == kind]["value"].nunique() == 3, kind
    for worker in ("w1", "w2", "w3"):
        by_name = notes[notes["node"] == worker].groupby("name")
        texts, values = by_name["peer"].agg(set), by_name["value"].first()
        assert texts["file"] == {f"{directory}/from-{worker}" for directory in ("", "/tmp", "/dev/shm")}
        assert texts["record"] == texts["hostname"] == {worker}
        assert list(values[["processes", "writable", "sees checkout", "factorial"]]) == [1, 0, 0, 24]
    assert json.loads((run_dir.path / "fidelity.json").read_text())["containers"] is True


@pytest.mark.exhaustive
def test_containers_do_not_change_training_and_runs_repeat(kernel, tmp_path):
    plain, first, second = (
        pd.read_parquet(
            run_virtual(kernel, tmp_path / name, [make_small_run("fedavg", container=container)])[0][0].table_path(
                "metrics"
            )
        )
        for name, container in (("plain", None), ("first", INSTALLED), ("second", INSTALLED))
    )
    assert len(first) > 3
    assert first.equals(second)
    assert list(first["loss"]) == list(plain["loss"])
    assert list(first["time"]) == pytest.approx(list(plain["time"]), abs=1e-3)


@pytest.mark.parametrize(("directory", "falls_back"), [(".", False), ("site-packages", True)])
@pytest.mark.exhaustive
def test_falls_back_to_processes_with_a_warning(kernel, tmp_path, directory, falls_back):
    """A module is loaded from outside the search path. Containers have it if it is the user's, but not a library."""
    source = tmp_path / directory
    source.mkdir(exist_ok=True)
    (source / "elsewhere.py").write_text("")
    study = tmp_path / "study"
    study.mkdir()
    (study / "idea.py").write_text(
        f"import sys\nsys.path.append({str(source)!r})\nimport elsewhere\nsys.path.pop()\n"
        "from algorithms.ssgd import SSGD\nclass Idea(SSGD): pass\n"
    )
    (study / "e.yaml").write_text(
        "network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 10 ms}}\n"
        "workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}\ncompute: {step: 20 ms}\n"
        "algorithms: [./idea.py]\nhorizon: {time: 2 s, evaluate_every: 1 s, target: 50%}\n"
        "workers: {container: installed}\n"
    )
    result = run_cli(study, "run", "e.yaml")
    assert result.returncode == 0, result.stderr
    assert ("workers ran as plain processes" in " ".join(result.stdout.split())) == falls_back
    assert ("workers ran as plain processes" in (study / "results/e/report.html").read_text()) == falls_back


@pytest.mark.exhaustive
def test_mounts_cover_symbolic_links_and_do_not_nest(tmp_path):
    (tmp_path / "real/lib").mkdir(parents=True)
    (tmp_path / "link").symlink_to("real")
    paths = ["/", "/tmp", tmp_path / "link/lib", tmp_path / "link", tmp_path / "missing"]
    assert select_mounts(paths) == [str(tmp_path / "link"), str(tmp_path / "real")]
