"""Copies of built-in algorithms, display names, and files in `--set`."""

import runpy
from functools import partial
from pathlib import Path

import pytest

from testbed.commands.templates.generate import copy_algorithm
from testbed.compute.snapshot import Snapshot
from testbed.engines.sim.simulate import simulate
from testbed.errors import UserError
from testbed.node.algorithm_loader import make_algorithm
from testbed.record.spec_diff import diff_specs
from testbed.runner.loading import read_experiment
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import RunSpec
from testbed.workload.objective import Objective
from tests.support.cli import run_cli

pytestmark = pytest.mark.exhaustive

SHORT = ["seeds=1", "horizon.time=1.5 s", "compute.step=50 ms"]
SCHEDULE = "workload.lr_warm_up=2000"


def trace(run: RunSpec) -> list[list[object]]:
    snapshots: list[Snapshot] = []
    rows = simulate(run, partial(make_algorithm, run.algorithm), Objective.from_run(run), snapshots.append).rows
    models: list[object] = [(item.time, item.model.tobytes()) for item in snapshots]
    return [list(rows["spans"]), list(rows.get("messages", ())), models]


@pytest.mark.parametrize("template", BUILTIN_ALGORITHMS)
def test_copy_is_identical_under_a_schedule(template: str, tmp_path: Path) -> None:
    copy_algorithm("mine", template, tmp_path)
    original, copy = read_experiment(tmp_path / "mine.yaml", "sim", settings=[*SHORT, SCHEDULE]).runs
    assert type(make_algorithm(copy.algorithm)).__name__ == "Mine"
    assert copy.algorithm.is_control == (template in ("local", "centralised"))
    assert trace(copy) == trace(original)


def test_helper_modules_are_copied_and_the_generated_test_passes(tmp_path: Path) -> None:
    scaffold = copy_algorithm("mine", "NetMax", tmp_path)
    assert {path.name for path in scaffold.helpers} == {"mine_grid.py", "mine_planner.py", "mine_policy.py"}
    assert not any("_netmax_" in path.read_text() for path in (scaffold.algorithm, *scaffold.helpers))
    runpy.run_path(str(scaffold.test))["test_matches_the_original"]()


@pytest.mark.parametrize("settings", [[], ["network.links.rtt=100 ms", "network.links.bandwidth=20 Mbit/s"]])
def test_copy_of_netmax_has_a_fast_link_to_favour(settings: list[str], tmp_path: Path) -> None:
    copy_algorithm("mine", "netmax", tmp_path)
    run = read_experiment(tmp_path / "mine.yaml", "sim", settings=settings).runs[-1]
    rows = simulate(run, partial(make_algorithm, run.algorithm), Objective.from_run(run), lambda _: None).rows
    senders = [row["source"] for row in rows["messages"] if row["target"] == "w1" and row["bytes"] > 10_000]
    assert (senders.count("w2") / len(senders) > 0.5) == (not settings)  # a third by chance


def test_nothing_is_written_after_an_error(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text("mine")
    with pytest.raises(UserError, match=r'--template: .*"nbsync"'):
        copy_algorithm("other", "nbsink", tmp_path)
    with pytest.raises(UserError, match=r"mine\.yaml already exists"):
        copy_algorithm("mine", "nbsync", tmp_path)
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]


def test_origin_and_display_name_are_not_settings(tmp_path: Path) -> None:
    copy_algorithm("mine", "local", tmp_path / "old")
    file = copy_algorithm("mine", "local", tmp_path / "new").algorithm
    file.write_text(file.read_text().replace("copied_from", "# copied_from"))
    old = read_experiment(tmp_path / "old/mine.yaml").runs[-1]
    new = read_experiment(tmp_path / "new/mine.yaml", settings=["algorithms=[{use: ./mine.py, label: A B}]"]).runs[-1]
    assert (new.algorithm.label, new.algorithm.display_name) == ("mine", "A B")
    assert not new.algorithm.is_control
    assert diff_specs(old, new) == []


def test_display_name_stays_text(tmp_path: Path) -> None:
    name = r"_A [/b] <i>|$\x$ & 5% (ours)"
    copy_algorithm("mine", "nbsync", tmp_path)
    options = [f"--set={setting}" for setting in (*SHORT, f"algorithms.mine.display_name='{name}'")]
    result = run_cli(tmp_path, "run", "mine.yaml", "--engine", "sim", *options)
    assert result.returncode == 0, result.stderr
    assert name in result.stdout
    page = (tmp_path / "results/mine-sim/report.html").read_text()
    assert "[/b] &lt;i&gt;" in page and "[/b] <i>" not in page


def test_set_finds_files_in_the_working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    copy_algorithm("near", "ssgd", tmp_path / "study")
    copy_algorithm("near", "ssgd", tmp_path)
    copy_algorithm("here", "ssgd", tmp_path)
    sweep = read_experiment(Path("study/near.yaml"), settings=["algorithms=[./near.py, ./here.py: {lr: 0.2}]"])
    assert [Path(entry.file) for entry in sweep.first.algorithms] == [tmp_path / "study/near.py", tmp_path / "here.py"]
