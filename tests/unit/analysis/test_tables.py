"""All outputs take their columns from one list."""

import testbed as tb
from testbed.analysis import result_table
from testbed.analysis.exports import export
from testbed.analysis.report.build import write_report
from testbed.record import load_results
from tests.support.result_factory import FakeRun


def test_added_column_appears_in_every_output(tmp_path, monkeypatch):
    def format_minutes(row, layout):
        return f"{row.result.time.value / 60:.3f} min"

    column = result_table.ResultColumn(format_minutes, brief="Minutes", full="Minutes", paper="Minutes")
    monkeypatch.setattr(result_table, "RESULT_COLUMNS", [*result_table.RESULT_COLUMNS, column])
    FakeRun("fedavg", 1, [(15.0, 0.9)], experiment="x").write(tmp_path)
    results = tb.load(tmp_path / "x")

    _, markdown, latex = export(results.records, tmp_path)
    report = write_report(results.records, tmp_path / "report.html")
    for text in (str(results), report.read_text(), markdown.read_text(), latex.read_text()):
        assert "Minutes" in text
        assert "0.250 min" in text


def test_paper_has_the_traffic_until_the_end_if_all_miss_the_target(tmp_path):
    sent = [(10.0, 2 * 10**6), (100.0, 3 * 10**6)]
    for name, score in (("missed", 0.5), ("reached", 0.9)):
        FakeRun("fedavg", 1, [(50.0, score)], sent, experiment=name).write(tmp_path)
        export(load_results(tmp_path, name), tmp_path / name)
    missed, reached = ((tmp_path / name / "comparison.tex").read_text() for name in ("missed", "reached"))
    assert "{Traffic until}{the end (MB)}" in missed and "& 5.0 &" in missed
    assert "the end" not in reached and "& 2.0 " in reached
