"""All outputs take their columns from one list."""

import testbed as tb
from testbed.analysis import result_table
from testbed.analysis.exports import export
from testbed.analysis.report.build import write_report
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
