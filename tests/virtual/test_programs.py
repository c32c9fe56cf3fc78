"""Tests for running unmodified programs with `testbed exec`."""

import re
from collections.abc import Callable
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from tests.support.cli import run_cli

Run = Callable[..., CompletedProcess[str]]

NETWORK = """
network: {preset: star, workers: 3, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}
"""
SEND = """
import socket, sys, time
if sys.argv[1] == "0":
    server = socket.create_server(("", 7000))
    peer, _ = server.accept()
    size, start = 0, None
    while data := peer.recv(1 << 20):
        size, start = size + len(data), start or time.monotonic()
    print(size, round(time.monotonic() - start, 2))
else:
    time.sleep(1)
    socket.create_connection(("w1", 7000)).sendall(bytes(5_000_000))
"""
POLL = """
import select, socket, sys, time
sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sock.bind(("", 7000))
if sys.argv[1] == "0":
    start = time.monotonic()
    poller = select.poll()
    poller.register(sock, select.POLLIN)
    while not poller.poll(0):
        pass
    print(sock.recv(100).decode(), round(time.monotonic() - start, 3))
else:
    time.sleep(5)
    sock.sendto(b"at last", ("w1", 7000))
"""


@pytest.fixture
def run(tmp_path: Path, kernel: Path) -> Run:
    (tmp_path / "net.yaml").write_text(NETWORK)
    return lambda *args, **variables: run_cli(tmp_path, "exec", "net.yaml", *args, **variables)


@pytest.mark.exhaustive
def test_environment_and_placeholders(run: Run, tmp_path: Path) -> None:
    script = "hostname; getent hosts w3; echo $RANK/$WORLD_SIZE $MASTER_ADDR {rank}/{world} {host} {first} {server} {x}"
    result = run("--hosts", "w2,w3", "--", "sh", "-c", f"sleep {{rank}}; {script}; pwd; echo $MINE")
    assert result.returncode == 0, result.stderr
    assert result.stdout.splitlines() == [
        f"{host} | {line}"
        for rank, host in enumerate(("w2", "w3"))
        for line in (
            host, "10.3.0.2        w3", f"{rank}/2 w2 {rank}/2 {host} w2 server {{x}}", str(tmp_path), "",
        )
    ]  # fmt: skip
    assert run("--hosts", "server", "--env", "MINE=yes", "--", "sh", "-c", "echo $MINE").stdout == "yes\n"


def test_transfer_time_matches_link(run: Run, tmp_path: Path) -> None:
    # 5 MB in packets with 1,448 bytes of 1,514 at 10 Mbit/s: 4.18 s. Slow start adds a few round trips of 80 ms.
    (tmp_path / "send.py").write_text(SEND)
    result = run("--hosts", "w1,w2", "--", "python3", "send.py", "{rank}")
    (seconds,) = re.findall(r"^w1 \| 5000000 (\S+)$", result.stdout, re.MULTILINE)
    assert 4.18 + 0.08 < float(seconds) < 4.18 + 4 * 0.08
    assert result.stdout == run("--hosts", "w1,w2", "--", "python3", "send.py", "{rank}").stdout


@pytest.mark.exhaustive
def test_polling_advances_virtual_time(run: Run, tmp_path: Path) -> None:
    # The datagram is sent at 5 s and crosses two links with 20 ms latency each.
    (tmp_path / "poll.py").write_text(POLL)
    result = run("--hosts", "w1,w2", "--timeout", "60", "--", "python3", "poll.py", "{rank}")
    assert re.fullmatch(r"w1 \| at last 5\.04\d?\n", result.stdout), result.stdout + result.stderr


@pytest.mark.exhaustive
def test_exit_status_and_timeouts(run: Run) -> None:
    failed = run("--hosts", "w1,w2", "--", "sh", "-c", "[ $RANK = 0 ] || kill -SEGV $$; exit 3")
    assert (failed.returncode, failed.stdout) == (1, "")
    assert failed.stderr.startswith("failed: w1 (exit code 3), w2 (SIGSEGV); ")
    timed_out = run("--hosts", "w1,w2", "--time", "30 s", "--", "sh", "-c", "[ $RANK = 0 ] || sleep 1000")
    assert timed_out.returncode == 1 and timed_out.stderr.startswith(
        "still running: w2; reached the virtual time limit; "
    )
    spinning = run("--hosts", "w1", "--timeout", "10", "--", "sh", "-c", "echo go; while :; do :; done")
    assert (spinning.returncode, spinning.stdout) == (1, "go\n") and spinning.stderr.startswith(
        "still running: w1; timed out after 10 s of wall-clock time"
    )
    daemon = run("--hosts", "w1", "--", "sh", "-c", "sleep 1000 & echo started")
    assert (daemon.returncode, daemon.stdout) == (0, "started\n")


@pytest.mark.exhaustive
def test_dns_and_ipv6_fail_immediately(run: Run) -> None:
    template = (
        "import socket, time; t = time.monotonic()\ntry: {}\nexcept OSError as e: print(e, time.monotonic() - t < 0.1)"
    )
    calls = ("socket.getaddrinfo('nowhere.example', 80)", "socket.create_connection(('2001:db8::1', 80))")
    result = run("--hosts", "w1", "--", "python3", "-c", "\n".join(map(template.format, calls)))
    name, address = result.stdout.splitlines()
    assert name.endswith("Name or service not known True")
    assert address.endswith("Network is unreachable True")


@pytest.mark.exhaustive
def test_truncates_excessive_output(run: Run) -> None:
    result = run("--hosts", "w1", "--", "sh", "-c", f"yes {'y' * 99} | head -c 20000000; echo end >&2")
    assert result.returncode == 0 and result.stderr.startswith("end\n")
    assert len(result.stdout) < 11_000_000 and result.stdout.endswith("write to a file instead)\n")


@pytest.mark.exhaustive
def test_start_order_and_service_shutdown(run: Run, tmp_path: Path) -> None:
    programs = """
programs:
  - {run: "sh -c 'echo up; sleep 1000'", on: server, service: true}
  - {run: "sh -c 'sleep 5; echo done'", on: [w1, w2], after: 10 s}
  - {run: hostname, on: w1, after: 2 s}
"""
    (tmp_path / "net.yaml").write_text(NETWORK + programs)
    result = run()
    assert result.stdout.splitlines() == [
        "server sh   | up",
        "w1 hostname | w1",
        "w1 sh       | done",
        "w2 sh       | done",
    ]
    assert result.returncode == 0 and result.stderr.startswith("3 programs finished in 15.0")
    timed_out = run("--time", "11 s")
    assert timed_out.returncode == 1 and timed_out.stderr.startswith(
        "still running: w1 sh, w2 sh; not started: w1 hostname (due at "
    )
    (tmp_path / "net.yaml").write_text(NETWORK + "programs: [ls, {run: ls, on: w7}]\n")
    assert run().stderr.startswith('net.yaml:3: programs: "w7" is not a host of this network. ')


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("--", "./none"), "./none: command not found; "),
        (("--", "./net.yaml"), "./net.yaml is not executable; run: chmod +x ./net.yaml"),
        (("--hosts", "w9", "--", "ls"), '"w9" is not a host of this network. '),
        (("--hosts", "w1,w1", "--", "ls"), "w1, w1: duplicate host"),
        ((), "net.yaml has no programs; add one after --, for example: testbed exec net.yaml -- python train.py"),
        (("--hosts", ",", "--", "ls"), '"" is not a host of this network. '),
        (("--", ""), "(empty name): command not found; "),
        (("--env", "NO_SUCH", "--", "ls"), "--env NO_SUCH: variable is not set"),
    ],
)
@pytest.mark.exhaustive
def test_rejects_invalid_input(run: Run, args: tuple[str, ...], message: str) -> None:
    result = run(*args)
    assert (result.returncode, result.stdout) == (2, "") and result.stderr.startswith(message)
