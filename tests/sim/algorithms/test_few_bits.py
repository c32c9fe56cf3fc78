"""Algorithms that send few bits a number: their bytes, and what becomes of rounding errors."""

from __future__ import annotations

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
from tests.sim.payload import payload
from tests.sim.peers import Pushed
from tests.support.quadratic import models, solve

PLAIN = {"outer_lr": 1.0, "outer_momentum": 0.0}
KINDS: list[tuple[type[Algorithm[Any]], Any, dict[str, Any]]] = [
    (Allreduce, AllreduceHyper, {"chunks": 1}),
    (DiLoCo, DiLoCoHyper, {"local_steps": 1, **PLAIN}),
    (StreamingDiLoCo, StreamingHyper, {"local_steps": 1, "parts": 1, "delay": 0, "mixing": 0.0, **PLAIN}),
]


@pytest.mark.parametrize(("kind", "hyper", "settings"), KINDS)
def test_four_bits_are_an_eighth_and_the_scales(
    kind: type[Algorithm[Any]], hyper: Any, settings: dict[str, Any]
) -> None:
    # 650 numbers of 4 workers: parts of 163, 163, 162 and 162. Each takes 82 or 81 bytes of codes, filled up to 84,
    # and 4 of a scale; it travels from 3 workers to its owner, and its sum from there to 3.
    left, _ = solve(kind, hyper(**settings, bits=4))
    first = [row for row in left.messages if row["arrived"] < 0.02 + 0.5][: 6 * 4]
    assert sum(map(payload, first)) == 6 * 4 * 88


@pytest.mark.parametrize(("kind", "hyper", "settings"), KINDS)
def test_feedback_makes_up_for_rounding(kind: type[Algorithm[Any]], hyper: Any, settings: dict[str, Any]) -> None:
    # A gradient that never changes, from one worker: 100 steps should lead 100 times as far as one.
    problem, far = Pushed(1), {}
    for feedback in (True, False):
        left, _ = solve(kind, hyper(**settings, bits=2, feedback=feedback), problem=problem, workers=1)
        moved = (problem.initial - models(left, "w1")[100]) / 0.1
        far[feedback] = np.abs(moved - 100 * problem.direction[0]).max()
    largest = np.abs(problem.direction).max()
    assert far[True] < 2 * largest  # what is missing is at most about a bin
    assert far[False] > 40 * largest  # a bin is as wide as the largest number, so some are off by half of it each time
