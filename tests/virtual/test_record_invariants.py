"""Emulated runs have consistent records and end with an answer, however they stop."""

import pytest

from tests.support.generated_experiments import STOPS, check_experiment, generate_experiment, list_cases


@pytest.mark.exhaustive
@pytest.mark.parametrize("number", list_cases(len(STOPS)))
def test_generated_experiment_ends_with_a_report(number, kernel, tmp_path):
    check_experiment(generate_experiment(number, "virtual"), tmp_path)
