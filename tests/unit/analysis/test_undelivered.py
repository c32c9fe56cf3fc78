"""What is said where no model arrives within the horizon."""

from __future__ import annotations

from dataclasses import replace

import pytest

from testbed.analysis.measures.sanity_checks import undelivered_in_words
from testbed.analysis.measures.summary import summarise
from testbed.analysis.text.caption import warnings
from testbed.analysis.text.headline import answer
from testbed.network.scaling import scaled_network
from testbed.spec.run import RunSpec
from tests.support.frame_factory import recorded
from tests.support.result_factory import run_spec, star

SLOW = star((1e5, 5e4))
"""100 and 50 kbit/s, 20 and 40 ms there and back."""
MODEL = 44_700_000
"""bytes: 8 x 44.7e6 x 1514/1448 / 100 kbit/s = 3739 s = 62 min."""
CURVE = [(0.0, "ps", 0, 0, 2.3, 0.1)]
LATER = [*CURVE, (60.0, "ps", 1, 32, 2.0, 0.2)]
WAITING = [("w0", "recv", "ps", 0.0, 120.0, 0)]


def run(payload: int | None = MODEL, scale: float = 1.0) -> RunSpec:
    found = run_spec("ssgd", 1, network=scaled_network(SLOW, scale))
    return replace(found, workload=replace(found.workload, payload=payload, scale=scale))


@pytest.mark.parametrize("scale", [1.0, 0.1])
def test_nothing_arrived_and_how_long_it_takes(scale: float) -> None:
    results = recorded(run(scale=scale), metrics=CURVE, spans=WAITING)
    said = "No model was delivered within 120 s (ssgd): one transfer takes at least 62 min"
    assert undelivered_in_words(results) == said
    assert said in warnings(results)
    assert answer(summarise(results)).endswith(f" {said}.")


@pytest.mark.parametrize(("size", "told"), [(48, True), (MODEL // 1000, False), (MODEL, False)])
def test_a_word_is_no_model_and_a_thousandth_of_one_may_be(size: int, told: bool) -> None:
    """Some algorithms send only the largest parts of a gradient."""
    results = recorded(run(), metrics=LATER, spans=WAITING, messages=[("w0", "ps", "push", 0, size, 0.0, 1.0)])
    assert bool(undelivered_in_words(results)) == told


def test_without_a_payload_what_was_sent_tells_the_weight() -> None:
    """One megabyte in the one direction that is known."""
    results = recorded(run(None), metrics=CURVE, spans=[("w0", "send", "ps", 0.0, 120.0, 1_000_000)])
    assert undelivered_in_words(results).endswith("(ssgd): one transfer takes at least 84 s")  # 8e6 x 1.0456 / 1e5
    unknown = recorded(run(None), metrics=CURVE, spans=WAITING)
    assert undelivered_in_words(unknown) == "No model was delivered within 120 s (ssgd)"


def test_who_neither_sends_nor_waits_lacks_nothing() -> None:
    alone = recorded(run(), metrics=LATER, spans=[("w0", "compute", "", 0.0, 120.0, 0)])
    assert undelivered_in_words(alone) == ""


def test_an_algorithm_that_submits_no_model_is_told_how() -> None:
    sent = [("w0", "ps", "push", 0, MODEL, 0.0, 1.0)]
    silent = recorded(run(), metrics=CURVE, spans=WAITING, messages=sent)
    assert undelivered_in_words(silent).startswith("Only the initial model was evaluated (ssgd): its first round")
    spec = run()
    short = replace(spec, horizon=replace(spec.horizon, evaluate_every=spec.horizon.time))
    assert undelivered_in_words(recorded(short, metrics=CURVE, spans=WAITING, messages=sent)) == ""
