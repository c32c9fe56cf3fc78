"""Tests of the in-memory result table."""

from testbed.engines.sim.column_table import ColumnTable


def test_reads_rows_and_columns():
    table = ColumnTable(["name", "value"])
    for row in (("a", 1), ("b", 2), ("c", 3)):
        table.append(row)
    rows = [{"name": "a", "value": 1}, {"name": "b", "value": 2}, {"name": "c", "value": 3}]
    assert (list(table), table[1:], table[-1], len(table)) == (rows, rows[1:], rows[-1], 3)
    assert table.get_column("value") == [1, 2, 3]
