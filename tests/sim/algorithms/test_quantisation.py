"""Tests for quantised communication and error feedback."""

from typing import Any

import numpy as np
import pytest

from algorithms.allreduce import Allreduce
from algorithms.allreduce import Hyper as AllreduceHyper
from algorithms.diloco import DiLoCo
from algorithms.diloco import Hyper as DiLoCoHyper
from algorithms.streaming_diloco import Hyper as StreamingHyper
from algorithms.streaming_diloco import StreamingDiLoCo
from testbed.api import Algorithm
from tests.support.expected_traffic import count_payload_bytes
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import get_models, solve

pytestmark = pytest.mark.exhaustive

AVERAGING = {"outer_lr": 1.0, "outer_momentum": 0.0}
CASES: list[tuple[type[Algorithm[Any]], Any, dict[str, Any]]] = [
    (Allreduce, AllreduceHyper, {"chunks": 1}),
    (DiLoCo, DiLoCoHyper, {"local_steps": 1, **AVERAGING}),
    (StreamingDiLoCo, StreamingHyper, {"local_steps": 1, "parts": 1, "delay": 0, "mixing": 0.0, **AVERAGING}),
]


@pytest.mark.parametrize(("cls", "hyper", "settings"), CASES)
def test_four_bit_message_size(cls: type[Algorithm[Any]], hyper: Any, settings: dict[str, Any]) -> None:
    # 650 values over 4 workers give shards of 163 or 162, each with 84 bytes of padded codes and a 4-byte scale. Each
    # shard is sent 3 times for the reduction and 3 times for the all-gather.
    result, _ = solve(cls, hyper(**settings, bits=4))
    first = [row for row in result.messages if row["arrived"] < 0.02 + 0.5][: 6 * 4]
    assert sum(map(count_payload_bytes, first)) == 6 * 4 * 88


@pytest.mark.parametrize(("cls", "hyper", "settings"), CASES)
def test_error_feedback_bounds_quantisation_error(
    cls: type[Algorithm[Any]], hyper: Any, settings: dict[str, Any]
) -> None:
    # With one worker and a constant gradient, the exact displacement is 100 times that of one step.
    problem, error = ConstantGradient(1), {}
    for feedback in (True, False):
        result, _ = solve(cls, hyper(**settings, bits=2, feedback=feedback), problem=problem, workers=1)
        displacement = (problem.initial - get_models(result, "w1")[100]) / 0.1
        error[feedback] = np.abs(displacement - 100 * problem.direction[0]).max()
    bin_width = np.abs(problem.direction).max()
    assert error[True] < 2 * bin_width  # the residual is at most about one bin
    assert error[False] > 40 * bin_width  # errors of up to half a bin accumulate
