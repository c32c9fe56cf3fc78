"""A result table in memory that stores no object per row, because a large run records millions of rows."""

from collections.abc import Iterator, Sequence
from typing import Any, overload


class ColumnTable(Sequence[dict[str, Any]]):
    """A table with fixed columns. Rows are appended as tuples, and read as dictionaries or by column."""

    def __init__(self, columns: Sequence[str]) -> None:
        self.columns = tuple(columns)
        self._values: list[Any] = []
        self.append = self._values.extend
        """Add a row, given its values in column order."""

    def get_column(self, name: str) -> list[Any]:
        """Return the values of one column."""
        return self._values[self.columns.index(name) :: len(self.columns)]

    def __len__(self) -> int:
        return len(self._values) // len(self.columns)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        rows = zip(*[iter(self._values)] * len(self.columns), strict=True)
        return (dict(zip(self.columns, row, strict=True)) for row in rows)

    @overload
    def __getitem__(self, index: int) -> dict[str, Any]: ...

    @overload
    def __getitem__(self, index: slice) -> list[dict[str, Any]]: ...

    def __getitem__(self, index: int | slice) -> dict[str, Any] | list[dict[str, Any]]:
        selected, width = range(len(self))[index], len(self.columns)
        if isinstance(selected, range):
            return [self[row] for row in selected]
        return dict(zip(self.columns, self._values[selected * width : (selected + 1) * width], strict=True))
