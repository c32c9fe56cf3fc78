"""Tests for warnings about undelivered and unevaluated models."""

from dataclasses import replace

import pytest

from testbed.analysis.comparison import summarise
from testbed.analysis.measures.activity import drop_control_messages
from testbed.analysis.text.headline import format_headline
from testbed.network.scaling import scale_network
from testbed.spec.run import RunSpec
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import build_star, make_run_spec
from tests.support.result_warnings import list_warnings

SLOW = build_star((1e5, 5e4))
"""Star network with 100 and 50 kbit/s links and RTTs of 20 and 40 ms."""
MODEL = 44_700_000
"""Model size in bytes. A transfer takes 8 x 44.7e6 x 1514/1448 / 100 kbit/s = 3739 s = 62 min."""
CURVE = [(0.0, "ps", 0, 0, 2.3, 0.1)]
LATER = [*CURVE, (60.0, "ps", 1, 32, 2.0, 0.2)]
WAITING = [("w0", "recv", "ps", 0.0, 120.0, 0)]


def format_delivery_warning(results) -> str:
    return "".join(str(item) for item in summarise(results).caveats if item.kind in ("delivery", "snapshot"))


def make_spec(payload: int | None = MODEL, scale: float = 1.0) -> RunSpec:
    spec = make_run_spec("ssgd", 1, network=scale_network(SLOW, scale))
    return replace(spec, workload=replace(spec.workload, payload=payload, scale=scale))


@pytest.mark.parametrize("scale", [1.0, 0.1])
def test_warning_includes_minimum_transfer_time(scale: float) -> None:
    results = make_run_results(make_spec(scale=scale), metrics=CURVE, spans=WAITING)
    expected = "No model was delivered within 120 s (SSGD): one transfer takes at least 62 min"
    assert format_delivery_warning(results) == expected
    assert expected in list_warnings(results)
    assert format_headline(summarise(results)).endswith(f" {expected}.")


@pytest.mark.parametrize(("size", "warns"), [(48, True), (MODEL // 1000, False), (MODEL, False)])
def test_distinguishes_control_messages_from_sparse_updates(size: int, warns: bool) -> None:
    """A top-k update may be as small as 0.1% of the model."""
    results = make_run_results(
        make_spec(), metrics=LATER, spans=WAITING, messages=[("w0", "ps", "push", 0, size, 0.0, 1.0)]
    )
    assert bool(format_delivery_warning(results)) == warns


@pytest.mark.parametrize(("size", "warns"), [(64, True), (1400, False)])
def test_pieces_of_a_shard_count_together(size: int, warns: bool) -> None:
    """A piece is smaller than the 4,470 bytes that separate control messages from updates."""
    messages = [("w0", "w1", "sum\0scatter", 1, size, 0.0, 1.0)] * 100
    results = make_run_results(make_spec(), metrics=LATER, spans=WAITING, messages=messages)
    assert bool(format_delivery_warning(results)) == warns


def test_pieces_are_not_control_traffic() -> None:
    sizes = {"state": MODEL, "sum\0gather": 9000, "barrier\0gather": 64, "report": 9000}
    results = make_run_results(make_spec(), messages=[("w0", "w1", tag, 1, n, 0.0, 1.0) for tag, n in sizes.items()])
    assert set(drop_control_messages(results.messages)["tag"]) == {"state", "sum\0gather"}


def test_infers_model_size_from_send_spans() -> None:
    results = make_run_results(make_spec(None), metrics=CURVE, spans=[("w0", "send", "ps", 0.0, 120.0, 1_000_000)])
    assert format_delivery_warning(results).endswith("(SSGD): one transfer takes at least 84 s")  # 8e6 x 1.0456 / 1e5
    unknown = make_run_results(make_spec(None), metrics=CURVE, spans=WAITING)
    assert format_delivery_warning(unknown) == "No model was delivered within 120 s (SSGD)"


def test_no_warning_without_communication() -> None:
    results = make_run_results(make_spec(), metrics=LATER, spans=[("w0", "compute", "", 0.0, 120.0, 0)])
    assert format_delivery_warning(results) == ""


def test_warns_if_no_snapshot_is_published() -> None:
    sent = [("w0", "ps", "push", 0, MODEL, 0.0, 1.0)]
    results = make_run_results(make_spec(), metrics=CURVE, spans=WAITING, messages=sent)
    assert format_delivery_warning(results).startswith("Only the initial model was evaluated (SSGD): the first round")
    spec = make_spec()
    short = replace(spec, horizon=replace(spec.horizon, evaluate_every=spec.horizon.time))
    assert format_delivery_warning(make_run_results(short, metrics=CURVE, spans=WAITING, messages=sent)) == ""
