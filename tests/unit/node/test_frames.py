"""Tests for the wire format, striping and the TCP transport."""

import asyncio
import itertools
import struct

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.api import PeerLostError, Vector
from testbed.network.model import Tcp
from testbed.node.wire.striping import ReorderBuffer, StripeAssembler, join_stripes, split_frame
from testbed.node.wire.tcp_transport import BASE_PORT, TcpTransport
from testbed.node.wire.wire_format import HEADER, Frame, FrameError, FrameHeader, pack, unpack
from tests.support.timeout import TIMEOUT

TEXT = st.text(max_size=40)
META = st.dictionaries(TEXT, st.integers() | TEXT, max_size=3)


@given(TEXT, st.integers(-(2**63), 2**63 - 1), st.floats(allow_nan=False), META, st.integers(0, 50))
def test_pack_unpack_round_trip(tag: str, version: int, sent: float, meta: dict[str, object], size: int) -> None:
    frame = pack(tag, version, sent, meta, np.zeros(size, np.float32), padding=5)
    raw = frame.header
    assert frame.size == len(raw) + 4 * size + 5
    assert unpack(memoryview(raw)) == (FrameHeader(tag, version, sent, meta, 4 * size, 5, frame.size), len(raw))
    assert all(unpack(memoryview(raw)[:end]) is None for end in range(len(raw)))


def test_header_layout() -> None:
    raw = pack("ab", 7, 1.5, None, np.zeros(3, np.float32)).header
    assert raw == b"wan2" + struct.pack("<HHqdqq", 2, 0, 7, 1.5, 12, 0) + b"ab" + bytes(6)
    assert HEADER.size == 40


@pytest.mark.parametrize(
    "raw", [b"GET / HTTP/1.1\r\n" + bytes(24), b"wan2" + struct.pack("<HHqdqq", 0, 0, 0, 0.0, -4, 0)]
)
def test_rejects_invalid_header(raw: bytes) -> None:
    with pytest.raises(FrameError):
        unpack(memoryview(raw))


@pytest.mark.parametrize("vector", [np.zeros(3), np.zeros((2, 2), np.float32), np.zeros(2, ">f4")])
def test_requires_flat_float32(vector: Vector) -> None:
    with pytest.raises(ValueError, match="flat float32"):
        pack("x", 0, 0.0, None, vector)


class Endpoint:
    """Loopback transport that records received messages and lost peers."""

    def __init__(self, name: str, addresses: dict[str, tuple[str, int]], streams: int = 1) -> None:
        self.received: asyncio.Queue[tuple[str, FrameHeader, Vector]] = asyncio.Queue()
        self.lost: asyncio.Queue[tuple[str, str]] = asyncio.Queue()
        self.transport = TcpTransport(
            name, addresses, Tcp(congestion="reno", streams=streams),
            lambda *message: self.received.put_nowait(message), lambda *loss: self.lost.put_nowait(loss),
        )  # fmt: skip


@pytest.fixture
def addresses() -> dict[str, tuple[str, int]]:
    """Loopback addresses unique to this test, since the port is fixed."""
    index = next(_SUBNETS)
    return {"a": (f"127.77.{index}.1", BASE_PORT), "b": (f"127.77.{index}.2", BASE_PORT)}


_SUBNETS = itertools.count(1)


@pytest.mark.parametrize("streams", [1, 4])
def test_messages_arrive_intact_and_in_order(addresses: dict[str, tuple[str, int]], streams: int) -> None:
    sizes = [0, 1, 3, 16_000, 16_384, 1_000_003]
    paddings = [0, 7, 2_500_000, 0, 123_457, 1]

    async def main() -> None:
        a, b = Endpoint("a", addresses, streams), Endpoint("b", addresses, streams)
        await b.transport.listen()
        vectors = [np.random.default_rng(n).random(n, np.float32) for n in sizes]
        sends = asyncio.gather(
            *(a.transport.send("b", pack("bulk", k, 0.5, None, v, paddings[k])) for k, v in enumerate(vectors)),
            *(a.transport.send("b", pack("ctrl", k, 0.5, {"k": k}, None)) for k in range(5)),
        )
        bulk, control = [], []
        for _ in range(len(sizes) + 5):
            sender, head, vector = await b.received.get()
            assert sender == "a"
            (bulk if head.tag == "bulk" else control).append((head, vector))
        await sends
        assert [head.version for head, _ in bulk] == list(range(len(sizes)))
        assert all(actual.tobytes() == sent.tobytes() for (_, actual), sent in zip(bulk, vectors, strict=True))
        assert [head.padding for head, _ in bulk] == paddings
        heads = {head.size - head.payload - head.padding for head, _ in bulk}
        assert heads == {48 * streams}  # aligned 40-byte header and tag per stripe
        assert [head.meta["k"] for head, _ in control] == list(range(5))
        assert a.transport.get_stats()["b"].bytes > 4 * sum(sizes) + sum(paddings)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


@pytest.mark.parametrize(("vector", "streams"), [(np.ones(9, np.float32), 1), (np.ones(9, np.float32), 4), (None, 1)])
def test_preserves_order_while_connecting(addresses: dict[str, tuple[str, int]], vector: Vector, streams: int) -> None:
    """Send a frame on every event loop iteration while the connection is being established."""

    async def main() -> None:
        a, b = Endpoint("a", addresses, streams), Endpoint("b", addresses, streams)
        await b.transport.listen()
        sends = []
        while b.received.empty():
            sends.append(asyncio.ensure_future(a.transport.send("b", pack("x", len(sends), 0.0, None, vector))))
            await asyncio.sleep(0)
        assert [(await b.received.get())[1].version for _ in sends] == list(range(len(sends)))
        await asyncio.gather(*sends)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


@pytest.mark.parametrize(
    "sizes",
    [
        pytest.param([50_000] * 6, id="constant"),
        pytest.param([50_000, 50_000, 50_000, 7, 0, 7, 50_000, 50_000, 50_000], id="shorter, then longer"),
        pytest.param([50_000, 49_999] * 5, id="alternating"),
        pytest.param([50_000, 50_000, 400_000, 400_000, 400_000, 50_000], id="longer, then shorter"),
        pytest.param([300, 300, 300, 300, 5], id="small"),
    ],
)
@pytest.mark.parametrize("pipelined", [True, False])
@pytest.mark.parametrize(("padding", "streams"), [(0, 1), (1_300_000, 1), (0, 4), (1_300_000, 4)])
def test_size_changes_do_not_stall_receiver(
    addresses: dict[str, tuple[str, int]], sizes: list[int], pipelined: bool, padding: int, streams: int
) -> None:
    # A frame shorter than the predicted size must still wake the receiver.
    async def main() -> None:
        a, b = Endpoint("a", addresses, streams), Endpoint("b", addresses, streams)
        await b.transport.listen()
        sends = []
        for index, size in enumerate(sizes):
            vector = np.full(size, index, np.float32)
            frame = pack("x", index, 0, None, vector, padding)
            sends.append(asyncio.ensure_future(a.transport.send("b", frame)))
            if not pipelined:
                _, head, actual = await b.received.get()
                assert head.version == index and actual.tobytes() == vector.tobytes()
        for index, size in enumerate(sizes if pipelined else []):
            _, head, actual = await b.received.get()
            assert head.version == index and actual.tobytes() == np.full(size, index, np.float32).tobytes()
        await asyncio.gather(*sends)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_unreachable_peer_raises(addresses: dict[str, tuple[str, int]]) -> None:
    async def main() -> None:
        await Endpoint("a", addresses).transport.send("b", pack("x", 0, 0.0, None))

    with pytest.raises(PeerLostError, match="b is lost") as excinfo:
        asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    assert excinfo.value.peer == "b"


def test_invalid_data_closes_only_its_connection(addresses: dict[str, tuple[str, int]]) -> None:
    async def main() -> None:
        b = Endpoint("b", addresses)
        await b.transport.listen()
        _, writer = await asyncio.open_connection(*addresses["b"])
        writer.write(b"GET / HTTP/1.1\r\n" + bytes(40))
        assert "invalid frame header" in (await b.lost.get())[1]
        writer.close()
        a = Endpoint("a", addresses)
        await a.transport.send("b", pack("x", 3, 0.0, None))
        assert (await b.received.get())[1].version == 3

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_reports_disconnected_peer(addresses: dict[str, tuple[str, int]]) -> None:
    async def main() -> None:
        a, b = Endpoint("a", addresses), Endpoint("b", addresses)
        await b.transport.listen()
        await a.transport.connect("b")
        for future in a.transport._outgoing.values():
            future.result()._socket.close()
        assert (await b.lost.get())[0] == "a"

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def decode_header(frame: Frame) -> FrameHeader:
    result = unpack(memoryview(frame.header))
    assert result is not None
    return result[0]


@given(st.integers(0, 20), st.integers(0, 20), st.integers(1, 8))
def test_stripe_round_trip(size: int, padding: int, count: int) -> None:
    frame = pack("x", 3, 0.5, {"k": 1}, np.arange(size, dtype=np.float32), padding)
    stripes = split_frame(frame, count)
    head, vector = join_stripes(
        [(decode_header(stripe), stripe.vector) for stripe in stripes if stripe.vector is not None]
    )
    assert vector.tolist() == list(range(size))
    assert head == decode_header(frame)._replace(size=frame.size + (count - 1) * len(frame.header))


def test_delivers_only_complete_vectors() -> None:
    """With two streams, connections 1 and 2 close before the second stripe of message 2 arrives."""
    received: list[tuple[int, list[float]]] = []
    vectors = StripeAssembler(
        ReorderBuffer(lambda head, vector: received.append((head.version, vector.tolist()))), streams=2
    )

    def receive(connection: int, version: int, value: float) -> None:
        vectors.receive(connection, decode_header(pack("x", version, 0.0)), np.full(1, value, np.float32))

    receive(1, 1, 10)
    receive(1, 2, 20)
    assert received == []
    receive(2, 1, 11)
    receive(4, 3, 31)
    receive(3, 3, 30)
    vectors.mark_closed(1)
    assert received == [(1, [10, 11])]
    vectors.mark_closed(2)
    assert received == [(1, [10, 11]), (3, [30, 31])]


@pytest.mark.parametrize("streams", [1, 4])
def test_cancelled_send_does_not_block_later_sends(addresses: dict[str, tuple[str, int]], streams: int) -> None:
    """100 MB exceeds the socket buffers, so the frame is partially written when it is cancelled."""

    async def main() -> None:
        a, b = Endpoint("a", addresses, streams), Endpoint("b", addresses, streams)
        await b.transport.listen()
        await a.transport.send("b", pack("x", 1, 0.0, None, np.ones(9, np.float32)))
        task = asyncio.ensure_future(a.transport.send("b", pack("x", 2, 0.0, None, np.ones(25_000_000, np.float32))))
        await asyncio.sleep(0)
        while a.transport.get_stats()["b"].bytes < 10_000:
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        await a.transport.send("b", pack("x", 3, 0.0, None, np.full(9, 3, np.float32)))
        assert [(await b.received.get())[1].version for _ in range(2)] == [1, 3]

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


def test_preserves_order_across_reconnects() -> None:
    received: list[int] = []
    vectors = ReorderBuffer(lambda head, vector: received.append(head.version))

    def receive(connection: int, version: int) -> None:
        vectors.receive(connection, decode_header(pack("x", version, 0.0)), np.zeros(0, np.float32))

    receive(1, 1)
    receive(3, 5)
    receive(2, 3)
    vectors.mark_closed(2)
    receive(1, 2)
    assert received == [1, 2]
    vectors.mark_closed(1)
    assert received == [1, 2, 3, 5]
    receive(3, 6)
    assert received == [1, 2, 3, 5, 6]
