"""Sections that an entry point adds to the report of an experiment."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from markupsafe import Markup

    from testbed.record.results import Results


@dataclass(frozen=True)
class ReportSection:
    """A section that follows the explanation of the result."""

    anchor: str
    name: str
    """Entry in the navigation bar."""
    heading: str
    html: Markup


type SectionBuilder = Callable[[Results], ReportSection | None]
"""A function that returns a section about these runs, or None if it has nothing to show."""
