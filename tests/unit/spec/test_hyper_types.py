"""Tests for the types that hyperparameters may have."""

from dataclasses import dataclass
from typing import Annotated, Literal

from annotated_types import Gt

from testbed.api import Seconds
from testbed.node.algorithm_info import _describe_hyperparameters
from testbed.spec.sections.algorithms import validate_hparams
from testbed.spec.serialisation import deserialise

type Rate = Annotated[float, Gt(0)]
type Mode = Literal["fast", "slow"]
type Wait = Seconds
type Pair[A, B] = tuple[B, A]
type Tree = int | list[Tree]


@dataclass(frozen=True)
class Aliased:
    rate: Rate = 1.0
    mode: Mode = "fast"
    wait: Wait | None = None
    pair: Pair[int, Rate] = (1.0, 2)
    tree: Tree = 0


def test_aliases_are_parsed_like_their_values():
    settings = {"mode": "SLOW", "wait": "10 ms", "pair": [3, 4], "tree": [1, [2]]}
    hyper = deserialise(Aliased, validate_hparams(Aliased, settings))
    assert repr(hyper) == repr(Aliased(mode="slow", wait=0.01, pair=(3.0, 4), tree=[1, [2]]))


def test_aliases_are_described_like_their_values():
    rate, mode, *_ = _describe_hyperparameters(Aliased)
    assert (rate.type, rate.constraints, mode.type) == ("float", ("> 0",), '"fast" | "slow"')


def test_frozendict_is_set_by_a_mapping():
    @dataclass(frozen=True)
    class Hyper:
        sizes: frozendict[str, int] = frozendict(a=1)

    stored = validate_hparams(Hyper, {"sizes": {"b": "2k"}})
    assert type(stored["sizes"]) is dict
    assert repr(deserialise(Hyper, stored).sizes) == repr(frozendict(b=2000))
