"""DivShare: means of what has come, and nothing old on thin links."""

from __future__ import annotations

import numpy as np

from algorithms.divshare import DivShare, Hyper
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.support.quadratic import models, solve


def test_with_everybody_it_is_the_mean_of_all_a_round_late() -> None:
    left, problem = solve(DivShare, Hyper(local_steps=5, fragments=3, receivers=10), step=0.1)
    own = [problem.initial.astype(np.float64)] * 4
    sent: list[np.ndarray] = []
    for version in range(1, 6):
        trained = [problem.after(model, rank, 5) for rank, model in enumerate(own)]
        own = trained
        if sent:
            others = [np.sum(sent[:rank] + sent[rank + 1 :], axis=0) for rank in range(4)]
            own = [(mine + other) / 4 for mine, other in zip(trained, others, strict=True)]
        sent = trained
        for rank in range(4):
            np.testing.assert_allclose(models(left, f"w{rank + 1}")[version], own[rank], rtol=1e-4, atol=1e-5)


def test_a_thin_link_carries_a_part_of_every_round() -> None:
    # A round takes 0.1 s, in which 1 Mbit/s carry 12,500 bytes: some 30 of 60 messages of 260 and what is around them.
    wide, thin = Channel(100e6, 0.001), Channel(1e6, 0.001)
    network = star([(wide, wide)] * 7 + [(thin, wide)])
    left, _ = solve(DivShare, Hyper(local_steps=5), workers=8, network=network, horizon=20.0)
    rounds = [row["version"] for row in left.messages if row["source"] == "w8"]
    each = np.bincount(rounds)[2:-2]
    assert len(each) > 150 and each.min() > 0 and each.max() < 60
    assert max(models(left, "w8")) == max(models(left, "w1"))  # and it waits for nothing
    late = [row["arrived"] - row["version"] * 0.1 for row in left.messages if row["source"] == "w8"]
    assert max(late) < 0.2
