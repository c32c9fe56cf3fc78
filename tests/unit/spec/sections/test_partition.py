"""Tests for parsing, storing and plotting `workload.partition`."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.figures.class_distribution import plot_class_distribution, save_class_distribution
from testbed.analysis.text.setup import format_setup
from testbed.analysis.text.workload import describe_partition
from testbed.cli import main
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.spec.loader.expand import expand
from testbed.spec.run import Partition, Workload
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from testbed.workload.partition.class_counts import count_classes
from tests.support.result_factory import FakeRun, make_run_spec
from tests.support.small_experiment import FILE, load, run_invalid_experiment

KINDS: list[tuple[str, Partition, str]] = [
    ("iid", "iid", "iid"),
    ("contiguous", "contiguous", "contiguous chunks"),
    ("{dirichlet: 0.1}", {"dirichlet": 0.1}, "Dirichlet 0.1"),
    ("{dirichlet: 1}", {"dirichlet": 1.0}, "Dirichlet 1"),
    ("{shards: 2}", {"shards": 2}, "2 shards per worker"),
    ("{classes: 1}", {"classes": 1}, "1 class per worker"),
    ("{quantity: 1.5}", {"quantity": 1.5}, "lognormal sizes, sigma 1.5"),
]


def make_file(partition: str) -> str:
    return FILE.replace("lr: 0.1}", f"lr: 0.1, partition: {partition}}}")


@pytest.mark.filterwarnings("error::UserWarning")  # pydantic warns about unexpected types
@pytest.mark.parametrize(("source", "parsed", "expected"), KINDS)
def test_partition_round_trip_and_description(tmp_path: Path, source: str, parsed: Partition, expected: str) -> None:
    (run,) = expand(load(tmp_path, make_file(source)))
    assert run.workload.partition == parsed
    assert read_spec_yaml(write_spec_yaml(run)) == run
    assert describe_partition(parsed) == expected


@pytest.mark.parametrize(
    ("partition", "location", "expected"),
    [
        ("{dirichlet: 0}", ".dirichlet", "must be at least 0.001, got 0."),
        ("{dirichlet: }", ".dirichlet", 'missing value; use e.g. "dirichlet: 0.1".'),
        ("{dirichlt: 1}", ".dirichlt", '"dirichlt" is not a partition; did you mean "dirichlet"?'),
        ("dirichlet", "", '"dirichlet" requires a parameter, e.g. "{dirichlet: 0.1}".'),
        (
            "{dirichlet: 1, shards: 2}",
            "",
            'expected a single partition such as "iid" or {dirichlet: 0.1}, got a mapping.',
        ),
        ("3", "", 'expected a single partition such as "iid" or {dirichlet: 0.1}, got 3.'),
        ("{shards: 1.5}", ".shards", "expected an integer, got 1.5."),
        ("{shards: 720}", ".shards", "2 workers with 720 shards each need more than the 1438 samples of digits"),
        ("{classes: 11}", ".classes", "digits has 10 classes, not 11; use at most 10."),
        (
            "{classes: 4}",
            ".classes",
            "2 workers with {classes: 4} cannot cover all 10 classes of digits; use at least 5.",
        ),
        ("{quantity: 0}", ".quantity", "must be greater than 0, got 0."),
    ],
)
def test_invalid_partition_exits_without_output(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str],
    partition: str, location: str, expected: str,
) -> None:  # fmt: skip
    file, results, excinfo = run_invalid_experiment(tmp_path, make_file(partition), monkeypatch)
    (line,) = capsys.readouterr().err.splitlines()
    assert excinfo.value.code == 2 and not results.exists()
    assert line.startswith(f"{file}:5: workload.partition{location}: ") and expected in line


@pytest.mark.parametrize("partition", ["iid", "{classes: 10}"])
def test_rejects_more_workers_than_samples(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], partition: str
) -> None:
    file = tmp_path / "small.yaml"
    file.write_text(make_file(partition).replace("workers: 2", "workers: 1500"))
    monkeypatch.setattr("sys.argv", ["testbed", "check", str(file), "--engine", "sim"])
    with pytest.raises(SystemExit) as excinfo:
        main()
    assert excinfo.value.code == 2
    assert "digits has only 1438 samples for 1500 workers; use fewer" in capsys.readouterr().err


def write_run(results: Path, partition: Partition) -> None:
    """Write the results of a finished two-worker run."""
    FakeRun("fedavg", 1, [(10.0, 0.5)]).write(results)
    run = replace(make_run_spec("fedavg", 1), workload=Workload("digits", "mlp", 32, 0.1, partition=partition))
    root = RunDir.for_run(results, run)
    (root.path / "spec.yaml").write_text(write_spec_yaml(run))
    write_rows(root.table_path("classes"), "classes", count_classes(run))


@pytest.mark.draws
@pytest.mark.slow
def test_figure_shows_classes_per_worker(tmp_path: Path) -> None:
    write_run(tmp_path, {"classes": 5})
    results = load_results(tmp_path, "demo")
    figure = plot_class_distribution(results)
    assert figure is not None
    bubbles, totals = figure.axes
    assert len(bubbles.collections[0].get_offsets()) == 10
    assert sum(bar.get_height() for bar in totals.patches) == 1438
    assert re.search(r"digits, 5 classes per worker", figure.texts[0].get_text())
    assert "digits (5 classes per worker)" in format_setup(results)
    first, second = (
        save_class_distribution(results, tmp_path / "one"),
        save_class_distribution(results, tmp_path / "two"),
    )
    assert [path.name for path in first] == ["partition.png", "partition.pdf"]
    assert [path.read_bytes() for path in first] == [path.read_bytes() for path in second]


def test_skips_figure_without_class_table(tmp_path: Path) -> None:
    write_run(tmp_path, "iid")
    (tmp_path / "demo/fedavg/seed=1/classes.parquet").unlink()
    assert load_results(tmp_path, "demo").classes.empty
    assert save_class_distribution(load_results(tmp_path, "demo"), tmp_path / "figures") == []
    assert not (tmp_path / "figures").exists()
