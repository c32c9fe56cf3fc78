"""Tests of shared memory beyond 2 and 4 GiB. The files are sparse, so they need little memory."""

import os
import select
from contextlib import closing

import pytest

from testbed.compute.service import ServiceHandles
from testbed.compute.shared_memory import SlotLayout
from testbed.engines.virtual.guest import Guest
from tests.support.timeout import TIMEOUT

SCRIPT = """
import os
from testbed.compute.client import open_slots
from testbed.compute.shared_memory import SlotLayout

slots = open_slots({layout!r})
if os.fork() == 0:
    for slot in slots[:-1:2]:
        slot.output[-1] = 2 * slot.input[-1]
    slots[-1].text = "last page"
    os._exit(0)
os.wait()
"""


@pytest.mark.parametrize(("num_nodes", "gibibytes"), [(9, 1), (11, 2), (21, 4), (41, 8)])
@pytest.mark.slow
def test_guest_and_host_share_every_slot(kernel, tmp_path, num_nodes, gibibytes):
    """With momentum, a node has five vectors of ResNet-18's 44.7 MB."""
    layout = SlotLayout(num_nodes, 11_173_962, state_size=2 * 11_173_962)
    assert layout.size // 2**30 == gibibytes
    script = tmp_path / "script.py"
    script.write_text(SCRIPT.format(layout=layout))
    with closing(Guest("test", kernel)) as guest, open(os.devnull, "r+b") as doorbell:
        path = guest.workdir / "slots"
        with path.open("w+b") as file:
            file.truncate(layout.size)
            slots = layout.map(file.fileno())
        for number, slot in enumerate(slots[:-1:2], start=1):
            slot.input[-1] = number
        config = {"results": str(tmp_path), "script": str(script), "arguments": []}
        guest.boot("script", config, 1, ServiceHandles(path, doorbell.fileno(), doorbell.fileno()))
        with open(guest.open_pidfd(), "rb") as exit_fd:
            assert select.select([exit_fd], [], [], TIMEOUT)[0], guest.tail()
        assert slots[-1].text == "last page", guest.tail()
    assert [slot.output[-1] for slot in slots[:-1:2]] == list(range(2, 2 * num_nodes + 1, 2))
