"""Certificates, and the encrypted connections to rank 0 and between nodes, on loopback."""

import asyncio
import shutil
import socket
from contextlib import closing, contextmanager

import numpy as np
import pytest

from testbed.api import PeerLostError
from testbed.engines.hosts import tls
from testbed.engines.hosts.agent import AgentConfig, connect
from testbed.engines.hosts.coordinator import Coordinator
from testbed.engines.hosts.launch import Launch
from testbed.engines.hosts.node import TlsTransport
from testbed.engines.hosts.profile import Profile
from testbed.engines.hosts.tls import Credentials, load_credentials
from testbed.errors import UserError
from testbed.network.model import Tcp
from testbed.node.wire.wire_format import pack
from tests.support.certificates import create_certificates, create_pair, expire, run_openssl
from tests.support.host_lab import wait_until
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")


@pytest.fixture
def directories(tmp_path):
    paths = [tmp_path / str(rank) for rank in range(3)]
    create_certificates(paths)
    return paths


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda path: [(path / name).unlink() for name in ("2.crt", "1.key")], r"lacks 2\.crt.* 1\.key"),
        (lambda path: (path / "0.crt").write_text("text"), r"0\.crt is not a readable PEM"),
        (lambda path: shutil.copy(path / "0.crt", path / "1.crt"), r"does not belong to 1\.crt"),
        (lambda path: expire(path, 1, may_sign=True), r"1\.crt \(Jan  2 .* 2020 GMT\) .* expired"),
    ],
)
def test_unusable_file_is_named(directories, damage, message):
    damage(directories[1])
    with pytest.raises(UserError, match=message):
        Credentials(directories[1], 1, 3)


@contextmanager
def listen(directory):
    coordinator = Coordinator(Launch(0, 3, "127.0.0.1", 0, b"secret", directory), 60.0)
    try:
        yield coordinator
    finally:
        coordinator.dismiss(0, "")


def join(coordinator, directory):
    launch = Launch(1, 3, "127.0.0.1", coordinator._listener.getsockname()[1], b"secret", directory)
    return connect(launch, AgentConfig(Profile("one"), "", 0, 30.0, 60.0), load_credentials(launch))


def test_certificate_may_have_a_header_and_a_chain(directories):
    own = directories[1]
    run_openssl(own, "req -x509 -newkey ed25519 -nodes -subj /CN=authority -keyout ca.key -out ca.crt")
    run_openssl(own, "req -new -key 1.key -subj /CN=rank1 -out request")
    run_openssl(own, "x509 -req -in request -CA ca.crt -CAkey ca.key -set_serial 1 -text -out leaf")
    for directory in directories:
        (directory / "1.crt").write_text("Zürich\n" + (own / "leaf").read_text() + (own / "ca.crt").read_text())
    with listen(directories[0]) as coordinator, closing(join(coordinator, own)) as link:
        assert link._socket.version() == "TLSv1.3"


def test_host_without_credentials_hears_of_both_kinds(monkeypatch):
    monkeypatch.setattr("os.environ", {"RANK": "1", "WORLD_SIZE": "2", "MASTER_ADDR": "localhost", "MASTER_PORT": "1"})
    with pytest.raises(UserError, match="needs TESTBED_TLS or TESTBED_TOKEN"):
        Launch.from_environment()


def test_agent_joins_at_the_second_address_and_sends_a_large_message(directories, monkeypatch):
    resolve = socket.getaddrinfo

    def resolve_once(name, *arguments):
        monkeypatch.undo()
        return resolve("127.0.0.2", *arguments) + resolve(name, *arguments)

    body = np.random.default_rng(1).bytes(5_000_000)
    monkeypatch.setattr(socket, "getaddrinfo", resolve_once)
    with listen(directories[0]) as coordinator, closing(join(coordinator, directories[1])) as link:
        assert link._socket.version() == "TLSv1.3"
        link.send("join", body, rank=1)
        while not link.is_flushed:
            link.poll()
        ((member, message),) = coordinator.receive(60.0)
    assert (member.rank, message["body"]) == (1, body)


@pytest.mark.parametrize(
    ("fault", "rank", "on_agent", "on_rank_0"),
    [
        ("unknown", 1, "does not accept 1.crt", "is not the 1.crt"),
        ("unknown", 0, "is not the 0.crt", "does not accept 0.crt"),
        ("expired", 1, "1.crt has expired", "1.crt has expired"),
        ("expired", 0, "0.crt has expired", "0.crt has expired"),
        ("clear", 1, "it requires TLS", "it does not use TLS"),
        ("clear", 0, "it does not use TLS", "it uses TLS"),
    ],
)
def test_both_ends_name_the_cause_of_a_rejection(directories, monkeypatch, fault, rank, on_agent, on_rank_0):
    if fault == "unknown":
        create_pair(directories[rank], rank)
    elif fault == "expired":
        expire(directories[rank], rank, may_sign=False)
        shutil.copy(directories[rank] / f"{rank}.crt", directories[1 - rank])
    else:
        monkeypatch.setattr(tls, "HANDSHAKE_TIMEOUT", 0.1)
        directories[rank] = None
    with listen(directories[0]) as coordinator:
        with pytest.raises(UserError, match=on_agent):
            join(coordinator, directories[1])
        wait_until(lambda: coordinator.strangers, "rank 0 has noticed")
    assert on_rank_0 in next(iter(coordinator.strangers))


def run_nodes(directories, scenario, ranks=(0, 1), streams=1):
    """Call `scenario` with the transport of node a, and the vectors that b receives. They have the keys of `ranks`."""

    async def main():
        vectors = asyncio.Queue()
        addresses = dict.fromkeys("ab", ("127.0.0.1", 0))

        def create(name, rank):
            credentials = Credentials(directories[rank], rank, 3)
            callbacks = lambda _, __, vector: vectors.put_nowait(vector), lambda *_: None
            tcp = Tcp("reno", streams=streams)
            return TlsTransport(credentials, {"a": 0, "b": 1}, bytes(32), name, addresses, tcp, *callbacks)

        a, b = map(create, "ab", ranks, strict=True)
        await b.listen()
        addresses["b"] = b._server.sockets[0].getsockname()
        try:
            await scenario(a, vectors)
        finally:
            a.abort()
            b.abort()

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))


@pytest.mark.parametrize("streams", [1, 3])
def test_vectors_of_any_size_arrive_whole_with_little_overhead(directories, streams):
    async def scenario(sender, received):
        rng = np.random.default_rng(1)
        sizes = [3_000_000, *np.repeat(np.exp(rng.uniform(1, 13, 20)).astype(int), 3), *range(16_360, 16_390)]
        total = 0
        for size in sizes:
            vector = rng.random(size, np.float32)
            frame = pack("model", 1, 0.0, None, vector, 100_000 * int(size % 2))
            await sender.send("b", frame)
            assert np.array_equal(await received.get(), vector)
            total += frame.size
        stats = sender.get_stats()["b"]
        assert 22 / 16384 < (stats.bytes - stats.bytes_retrans) / total - 1 < 0.01  # a record adds 22 bytes

    run_nodes(directories, scenario, streams=streams)


def test_cancelled_send_loses_only_its_own_vector(directories):
    async def scenario(sender, received):
        await sender.send("b", pack("model", 1, 0.0, None, np.float32([1])))
        task = asyncio.create_task(sender.send("b", pack("model", 2, 0.0, None, np.zeros(20_000_000, np.float32))))
        await asyncio.sleep(0)
        assert task.cancel()
        await sender.send("b", pack("model", 3, 0.0, None, np.float32([3])))
        assert [(await received.get())[0] for _ in range(2)] == [1, 3]

    run_nodes(directories, scenario)


@pytest.mark.parametrize("ranks", [(2, 1), (0, 2)])
def test_node_needs_the_certificate_of_its_own_rank(directories, ranks):
    async def keep_sending(sender, received):
        while received.empty():
            await sender.send("b", pack("model", 1, 0.0, None, np.float32([1])))
            await asyncio.sleep(0.01)

    async def scenario(sender, received):
        with pytest.raises(PeerLostError):
            await keep_sending(sender, received)
        assert received.empty()

    run_nodes(directories, scenario, ranks)
