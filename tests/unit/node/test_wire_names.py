"""Tests for the names of nodes in the metadata of messages."""

import json

from testbed.node.wire.wire_names import WireNames


def test_names_in_a_frozendict_arrive_unchanged():
    names = WireNames({"w1": "w2", "w2": "w1"})
    sent = json.dumps(names.encode({"route": frozendict(w1="w2")}))
    assert names.decode(json.loads(sent)) == {"route": {"w1": "w2"}}
