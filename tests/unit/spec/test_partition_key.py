"""`partition:` in the experiment file, in a run's spec.yaml, and in the figures."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.figures.class_distribution import draw_holdings, holdings_figure
from testbed.analysis.text.caption import subtitle
from testbed.analysis.text.workload import partition_in_words
from testbed.cli import main
from testbed.record import load_results
from testbed.record.run_dir import RunFolder
from testbed.record.tables import write_rows
from testbed.spec.expand import expand
from testbed.spec.run import Partition, Workload
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from testbed.workload.partition.class_counts import holdings
from tests.support.result_factory import MadeUp, run_spec
from tests.support.small_experiment import FILE, left_by, load

KINDS: list[tuple[str, Partition, str]] = [
    ("iid", "iid", "iid"),
    ("contiguous", "contiguous", "contiguous pieces"),
    ("{dirichlet: 0.1}", {"dirichlet": 0.1}, "Dirichlet 0.1"),
    ("{dirichlet: 1}", {"dirichlet": 1.0}, "Dirichlet 1"),
    ("{shards: 2}", {"shards": 2}, "2 shards per worker"),
    ("{classes: 1}", {"classes": 1}, "1 class per worker"),
    ("{quantity: 1.5}", {"quantity": 1.5}, "lognormal amounts, sigma 1.5"),
]


def text(partition: str) -> str:
    return FILE.replace("lr: 0.1}", f"lr: 0.1, partition: {partition}}}")


@pytest.mark.filterwarnings("error::UserWarning")  # pydantic warns of types that it did not expect
@pytest.mark.parametrize(("written", "read", "words"), KINDS)
def test_a_partition_survives_its_spec_and_reads_well(
    tmp_path: Path, written: str, read: Partition, words: str
) -> None:
    (run,) = expand(load(tmp_path, text(written)))
    assert run.workload.partition == read
    assert read_spec_yaml(write_spec_yaml(run)) == run
    assert partition_in_words(read) == words


@pytest.mark.parametrize(
    ("partition", "place", "words"),
    [
        ("{dirichlet: 0}", ".dirichlet", "0 must be 0.001 or more."),
        ("{dirichlet: }", ".dirichlet", 'has no value; write it like "dirichlet: 0.1".'),
        ("{dirichlt: 1}", ".dirichlt", '"dirichlt" is not a partition; did you mean "dirichlet"?'),
        ("dirichlet", "", '"dirichlet" needs a number; write it like "{dirichlet: 0.1}".'),
        ("{dirichlet: 1, shards: 2}", "", 'a mapping is not one partition; write "iid", or one like'),
        ("3", "", "3 is not one partition"),
        ("{shards: 1.5}", ".shards", "1.5 is not a whole number."),
        ("{shards: 720}", ".shards", "2 workers with 720 shards each need more than the 1438 samples of digits"),
        ("{classes: 11}", ".classes", "digits has 10 classes, not 11; write 10 or less."),
        ("{classes: 4}", ".classes", "2 workers with 4 each cannot hold all 10 classes of digits; write 5 or more."),
        ("{quantity: 0}", ".quantity", "0 must be more than 0."),
    ],
)  # fmt: skip
def test_one_message_and_nothing_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str],
    partition: str, place: str, words: str,
) -> None:  # fmt: skip
    file, results, left = left_by(tmp_path, text(partition), monkeypatch)
    (line,) = capsys.readouterr().err.splitlines()
    assert left.value.code == 2 and not results.exists()
    assert line.startswith(f"{file}:5: workload.partition{place}: ") and words in line


@pytest.mark.parametrize("partition", ["iid", "{classes: 10}"])
def test_more_workers_than_samples_are_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], partition: str
) -> None:
    file = tmp_path / "small.yaml"
    file.write_text(text(partition).replace("workers: 2", "workers: 1500"))
    monkeypatch.setattr("sys.argv", ["testbed", "check", str(file), "--engine", "sim"])
    with pytest.raises(SystemExit) as left:
        main()
    assert left.value.code == 2
    assert "digits has 1438 samples for 1500 workers, so some get none; use fewer" in capsys.readouterr().err


def with_partition(results: Path, partition: Partition) -> None:
    """What a finished run of two workers leaves."""
    MadeUp("fedavg", 1, [(10.0, 0.5)]).write(results)
    run = replace(run_spec("fedavg", 1), workload=Workload("digits", "mlp", 32, 0.1, partition=partition))
    folder = RunFolder.of(results, run)
    (folder.path / "spec.yaml").write_text(write_spec_yaml(run))
    write_rows(folder.table("classes"), "classes", holdings(run))


def test_the_figure_shows_every_class_that_a_worker_holds(tmp_path: Path) -> None:
    with_partition(tmp_path, {"classes": 5})
    results = load_results(tmp_path, "demo")
    figure = holdings_figure(results)
    assert figure is not None
    bubbles, totals = figure.axes
    assert len(bubbles.collections[0].get_offsets()) == 10
    assert sum(bar.get_height() for bar in totals.patches) == 1438
    assert re.search(r"digits, 5 classes per worker", figure.texts[0].get_text())
    assert "digits (5 classes per worker)" in subtitle(results)[0]
    one, two = draw_holdings(results, tmp_path / "one"), draw_holdings(results, tmp_path / "two")
    assert [path.name for path in one] == ["partition.png", "partition.pdf"]
    assert [path.read_bytes() for path in one] == [path.read_bytes() for path in two]


def test_results_without_the_table_need_no_figure(tmp_path: Path) -> None:
    with_partition(tmp_path, "iid")
    (tmp_path / "demo/fedavg/seed=1/classes.parquet").unlink()
    assert load_results(tmp_path, "demo").classes.empty
    assert draw_holdings(load_results(tmp_path, "demo"), tmp_path / "figures") == []
    assert not (tmp_path / "figures").exists()
