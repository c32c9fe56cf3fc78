"""Tests that local frames are indistinguishable from serialised ones."""

import numpy as np
import pytest

from testbed.node.wire.local_frame import pack_local
from testbed.node.wire.wire_format import pack

METADATA = [None, {"a": 1}, {"a": True}, {"a": 1.0}, {"long key " * 3: "é", "b": None}, {1: 2}, {"a": (1, [2])}]


@pytest.mark.parametrize("meta", METADATA)
@pytest.mark.parametrize(("vector", "padding"), [(None, 0), (np.ones(3, np.float32), 9), (np.ones(3, np.float32), -4)])
def test_receivers_get_private_copies_of_the_same_message(meta, vector, padding):
    local, real = (make("tag", 7, 0.5, meta, vector, padding) for make in (pack_local, pack))
    local.num_receivers = 2
    (first, first_vector), (second, second_vector) = local.consume(), local.consume()
    assert repr(first) == repr(second) == repr(real.consume()[0])
    assert local.size == real.size
    assert first_vector is not second_vector
    assert not meta or (first.meta is not second.meta and second.meta is not meta)
