"""Generated transfer experiments take as long on the virtual engine as the sim engine and theory predict."""

import pytest

from tests.support.differential import generate_case
from tests.support.differential_runs import measure_case

pytestmark = pytest.mark.exhaustive


@pytest.mark.usefixtures("kernel")
@pytest.mark.parametrize("seed", [0, 1, 2, 4, 6, 7])  # cheap cases that cover every topology and pattern
def test_engines_and_bounds_agree(seed: int) -> None:
    measured = measure_case(generate_case(seed))
    assert not measured.list_disagreements(), measured
