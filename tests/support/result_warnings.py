"""The warnings that a comparison of results gives."""

from testbed.analysis.comparison import Comparison
from testbed.record.caveat import select_caveats
from testbed.record.results import Results


def list_warnings(results: Results) -> list[str]:
    """Return the errors and warnings, except those about simulation."""
    return [str(caveat) for caveat in select_caveats(Comparison(results).caveats) if caveat.kind != "simulation"]
