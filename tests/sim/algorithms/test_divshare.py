"""Tests for DivShare."""

import numpy as np
import pytest

from algorithms.divshare import DivShare, Hyper
from testbed.network.model import Channel
from testbed.network.presets import star
from testbed.spec.run import FlowModel
from tests.support.quadratic import get_models, solve


def test_full_fanout_averages_with_previous_round() -> None:
    result, problem = solve(DivShare, Hyper(local_steps=5, fragments=3, receivers=10), step=0.1)
    local = [problem.initial.astype(np.float64)] * 4
    sent: list[np.ndarray] = []
    for version in range(1, 6):
        trained = [problem.run_local_sgd(model, rank, 5) for rank, model in enumerate(local)]
        local = trained
        if sent:
            others = [np.sum(sent[:rank] + sent[rank + 1 :], axis=0) for rank in range(4)]
            local = [(model + other) / 4 for model, other in zip(trained, others, strict=True)]
        sent = trained
        for rank in range(4):
            np.testing.assert_allclose(get_models(result, f"w{rank + 1}")[version], local[rank], rtol=1e-4, atol=1e-5)


@pytest.mark.exhaustive
def test_slow_link_sends_fresh_fragments_every_round() -> None:
    # In a 0.1 s round, 1 Mbit/s carries 12,500 bytes: about 30 of the 60 messages of 260 bytes plus headers.
    fast, slow = Channel(100e6, 0.001), Channel(1e6, 0.001)
    network = star([(fast, fast)] * 7 + [(slow, fast)])
    flows = FlowModel(model="flow")  # with packets, small messages also wait in the socket buffer and the link's queue
    result, _ = solve(DivShare, Hyper(local_steps=5), workers=8, network=network, horizon=20.0, sim=flows)
    rounds = [row["version"] for row in result.messages if row["source"] == "w8"]
    per_round = np.bincount(rounds)[2:-2]
    assert len(per_round) > 150 and per_round.min() > 0 and per_round.max() < 60
    assert max(get_models(result, "w8")) == max(get_models(result, "w1"))  # the straggler never blocks
    ages = [row["arrived"] - row["version"] * 0.1 for row in result.messages if row["source"] == "w8"]
    assert max(ages) < 0.2
