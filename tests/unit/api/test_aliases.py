"""Tests for the backward-compatible aliases in `testbed.api`."""

import pytest

from testbed import api

ALIASES = {
    "Activity": "Task",
    "ComputeFailed": "ComputeError",
    "DeadlinePassed": "DeadlineExceededError",
    "PeerLost": "PeerLostError",
    "count_largest": "count_top_k",
    "count_packed_bytes": "count_quantised_bytes",
    "fragments": "build_fragments",
    "graph_of": "build_graph",
    "largest": "top_k",
    "packed": "quantise",
    "parts": "split_evenly",
    "ring": "build_ring",
    "rounded": "fake_quantise",
    "shares": "apportion",
    "split_sparse": "decode_sparse",
    "unpacked": "dequantise",
}


@pytest.mark.parametrize(("alias", "name"), ALIASES.items())
def test_alias_is_exported(alias: str, name: str) -> None:
    assert getattr(api, alias) is getattr(api, name)
    assert {alias, name} <= set(api.__all__)


def test_peer_lost_error_exposes_reason_under_both_names() -> None:
    error = api.PeerLostError("w1", "connection refused")
    assert (error.reason, error.why) == ("connection refused", "connection refused")
