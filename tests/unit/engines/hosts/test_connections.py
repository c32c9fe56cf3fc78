"""Authentication and limits of the control and data connections, on loopback."""

import asyncio
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from testbed.engines.hosts import link as link_module
from testbed.engines.hosts import node as node_module
from testbed.engines.hosts.link import Link, LinkError, TokenError, answer_coordinator, challenge_agent
from testbed.engines.hosts.node import KeyedTransport
from testbed.engines.hosts.probes import probe_hosts
from testbed.engines.hosts.uploads import FILES, RECORDS, Uploads, append_chunk
from testbed.network.model import Tcp
from testbed.node.wire.wire_format import HEADER, HELLO, MAGIC, pack
from tests.support.timeout import TIMEOUT

KEY = bytes(range(32))
GREETING = pack(HELLO, 0, 0.0, {"name": "a", "bulk": 0}).header
HUGE_HEADER = HEADER.pack(MAGIC, 0, 0, 0, 0.0, 1 << 50, 0).ljust(48, b"\0")


@pytest.fixture
def pair():
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
        listener.accept()[0] as server,
    ):
        yield server, client


def shake_hands(pair, tokens):
    """Return the errors of the coordinator and of the agent."""

    def challenge():
        with pair[0]:
            challenge_agent(pair[0], tokens[0])

    with ThreadPoolExecutor() as pool:
        futures = pool.submit(challenge), pool.submit(answer_coordinator, pair[1], tokens[1])
        return [type(future.exception(30)) for future in futures]


@pytest.mark.parametrize(("token", "error"), [(b"secret", type(None)), (b"Secret", TokenError)])
def test_both_ends_need_the_token(pair, token, error):
    assert shake_hands(pair, [b"secret", token]) == [error, error]


def test_agent_rejects_a_coordinator_that_echoes_its_proof(pair):
    server, client = pair
    with ThreadPoolExecutor() as pool:
        agent = pool.submit(answer_coordinator, client, b"secret")
        server.sendall(bytes(32))
        response = server.recv(64, socket.MSG_WAITALL)
        server.sendall(response[32:])
        assert isinstance(agent.exception(30), TokenError)
    assert b"secret" not in response


def test_handshake_has_a_time_limit(pair, monkeypatch):
    monkeypatch.setattr(link_module, "HANDSHAKE_TIMEOUT", 0.05)
    pair[1].sendall(b"too short")
    with pytest.raises(TimeoutError):
        challenge_agent(pair[0], b"secret")


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (struct.pack("<II", 2, 1 << 31), "more than"),
        (struct.pack("<II", 2, 0) + b"[]", "invalid"),
        (struct.pack("<II", 2, 0) + b"{}", "invalid"),
        (b"", "silent"),
    ],
)
def test_link_gives_up_on_a_bad_or_silent_peer(pair, data, cause):
    pair[1].sendall(data)
    link = Link(pair[0], 30.0 if data else 0.0)
    with pytest.raises(LinkError, match=cause):
        link.poll(1.0 if data else 0.01)


def test_files_arrive_whole_although_they_grow_and_the_receiver_is_slow(pair, tmp_path):
    sender, receiver = Link(pair[0], 60.0), Link(pair[1], 60.0)
    content = np.random.default_rng(1).bytes(3_000_000)
    source = tmp_path / "source"
    uploads = Uploads(sender, "1", sends_models=False)
    for end in (100, 1_000_000, len(content)):
        source.write_bytes(content[:end])
        uploads.add_file(source, RECORDS, "copy")
        for _ in range(100):  # the peer is not reading yet, and send must not block
            uploads.send_chunk()
    sender_done, deadline = False, time.monotonic() + TIMEOUT
    while not any(message["kind"] == "end" for message in receiver.messages):
        assert time.monotonic() < deadline
        uploads.send_chunk()
        if uploads.is_empty and not sender_done:
            sender.send("end")
            sender_done = True
        sender.poll(0)
        receiver.poll(0)
    for message in list(receiver.messages)[:-1]:
        append_chunk(message, tmp_path)
    assert (tmp_path / "copy").read_bytes() == content


@pytest.mark.parametrize("name", ["../outside", "a/../../outside", "/outside", ""])
def test_file_cannot_leave_its_directory(tmp_path, name):
    if name.startswith("/"):
        name = f"{tmp_path}{name}"
    with pytest.raises(ValueError, match="invalid name"):
        append_chunk({"name": name, "folder": FILES, "body": b"x"}, tmp_path / "inside")
    assert list(tmp_path.iterdir()) == []


def test_probe_times_open_ports_and_names_a_closed_one():
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        ports = [listener.getsockname()[1], closed.getsockname()[1]]
        results = probe_hosts({"open": ("127.0.0.1", ports[:1]), "closed": ("127.0.0.1", ports)})
    assert results["open"] > 0
    assert results["closed"] == f"127.0.0.1:{ports[1]}, connection refused"


def send_after_a_stranger(data):
    """Send raw bytes to node b, and then a vector from node a. Return the vectors and the losses that b has seen."""

    async def main():
        vectors, losses = asyncio.Queue(), []
        addresses = {"a": ("127.0.0.1", 0), "b": ("127.0.0.1", 0)}
        callbacks = lambda _, __, vector: vectors.put_nowait(vector.tolist()), lambda *loss: losses.append(loss)
        a, b = (KeyedTransport(KEY, name, addresses, Tcp("reno"), *callbacks) for name in "ab")
        await b.listen()
        addresses["b"] = b._server.sockets[0].getsockname()
        reader, writer = await asyncio.open_connection(*addresses["b"])
        writer.write(data)
        await asyncio.gather(reader.read(), return_exceptions=True)  # until b closes the connection
        writer.close()
        await a.send("b", pack("model", 1, 0.0, None, np.float32([1, 2])))
        seen = await vectors.get(), list(losses)
        a.abort()
        b.abort()
        return seen

    return asyncio.run(asyncio.wait_for(main(), TIMEOUT))


@pytest.mark.parametrize("data", [GREETING, HUGE_HEADER, KEY[:-1] + b"?" + GREETING, b"GET / HTTP/1.1\r\n", b""])
def test_node_ignores_a_connection_without_the_key(data, monkeypatch):
    if len(data) < len(KEY):
        timeouts = iter([0.01])

        class ImpatientOnce(node_module._KeyReader):
            def connection_made(self, transport):
                monkeypatch.setattr(node_module, "KEY_TIMEOUT", next(timeouts, 60.0))
                super().connection_made(transport)

        monkeypatch.setattr(node_module, "_KeyReader", ImpatientOnce)
    assert send_after_a_stranger(data) == ([1, 2], [])


def test_size_of_a_vector_is_limited_even_with_the_key():
    vector, losses = send_after_a_stranger(KEY + HUGE_HEADER)
    assert vector == [1, 2]
    assert [f"{1 << 50} bytes exceeds the limit" in reason for _, reason in losses] == [True]
