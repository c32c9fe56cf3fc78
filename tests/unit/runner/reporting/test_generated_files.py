"""Outdated files are removed or named, and the user's files stay."""

import shutil

from testbed.record.annotations.selection import Selection, write_selection
from testbed.runner.reporting.generated_files import (
    finish_report,
    hash_runs,
    record_generated,
    warn_about_outdated_reports,
)
from tests.support.result_factory import FakeRun


def write(directory, *names):
    directory.mkdir(exist_ok=True)
    for name in names:
        (directory / name).write_text(name)
    return [directory / name for name in names]


def list_files(root):
    return {path.name for path in root.glob("[!.]*.*")}


def test_only_unchanged_generated_files_are_removed(tmp_path):
    write(tmp_path, "cost.csv", "notes.txt", "sweep.txt")
    finish_report(tmp_path, "", write(tmp_path, "sweep.png", "sweep.pdf", "sweep.csv"))
    (tmp_path / "sweep.csv").write_text("edited")
    finish_report(tmp_path, "", write(tmp_path, "report.html"))
    assert list_files(tmp_path) == {"cost.csv", "notes.txt", "sweep.csv", "report.html"}


def test_figures_of_an_earlier_version_stay_and_are_named(tmp_path, caplog):
    figure = {"overlap.png", "overlap.pdf", "overlap.txt"}
    write(tmp_path, *figure, "learning_curves.png")
    for _ in range(2):
        finish_report(tmp_path, "", write(tmp_path, "report.html"))
    assert list_files(tmp_path) == {*figure, "learning_curves.png", "report.html"}
    warn_about_outdated_reports(tmp_path)
    assert "outdated outputs: overlap.pdf" in caplog.text and "learning_curves" not in caplog.text


def test_deselection_names_other_reports_and_the_paper(tmp_path, caplog):
    for label in ("fedavg", "ssgd"):
        FakeRun(label, 1, [(10.0, 0.9)]).write(tmp_path)
    root = tmp_path / "demo"
    paper = root / "paper"
    record_generated(paper, write(paper, "results.tex", "timeline-ssgd.pdf"), hash_runs(root))
    finish_report(root, "target=70", write(root / "target=70", "report.html"))

    record_generated(root, write(root, "preview.png"), "incomplete")

    def report():
        caplog.clear()
        finish_report(root, "", write(root, "report.html"))
        warn_about_outdated_reports(root)
        return caplog.messages

    assert not report() and list_files(root / "target=70")
    write_selection(root, Selection({"ssgd": (1,)}))
    shutil.copytree(root / "target=70", root / "target=70-submitted")
    message, _ = report()
    for name in ("target=70", "target=70-submitted"):
        assert f"{name}/" in message and list_files(root / name) == {"report.html"}
        shutil.rmtree(root / name)
    assert report() == [f"{paper} is outdated; to overwrite it: testbed report {root} --paper"]
    assert len(list_files(paper)) == 2
    record_generated(paper, write(paper, "results.tex"), hash_runs(root))
    assert report() == [f"{paper} has outdated files; remove timeline-ssgd.pdf"]
    (paper / "timeline-ssgd.pdf").unlink()
    assert not report()
