"""Trace the guest's TCP as a black box, in the measurements that the packet model's `core/README.md` cites.

    python benchmarks/tcp_behaviour.py NAME [--output results/tcp-behaviour]

Each line is a packet or a system call at one host: the time in milliseconds, sequence numbers and windows in segments
since the hello, and the socket's statistics afterwards. Traces are cached in the output directory.
"""

import argparse
import hashlib
import json
import os
import select
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from random import Random
from typing import Any

from testbed.engines.preflight import require_kernel
from testbed.engines.virtual.guest import Guest
from testbed.network.model import MSS, Channel, Network, Tcp
from testbed.network.plan import Plan
from testbed.network.planner import plan_network
from testbed.network.presets import UNSHAPED, star
from testbed.spec.serialisation import serialise

Row = dict[str, Any]
SENDER, RECEIVER = "server", "w1"
HELLO_SIZE = 80
TIMEOUT = 600.0
"""Time limit of a guest in wall-clock seconds."""


@dataclass(frozen=True)
class Transfer:
    """Messages on one connection over one link. Times are in seconds, rates in bit/s and sizes in bytes."""

    writes: Sequence[tuple[float, int]]
    """Time and size of each message."""
    rate: float = 1e10
    rtt: float = 0.1
    queue: int | None = None
    lan: Channel = UNSHAPED
    tcp: Tcp = field(default_factory=Tcp)
    gso: int = 10
    mtu: int = 1500
    max_goodput: float | None = None
    drop: Sequence[int] = ()
    """Numbers of the transmitted segments, from 0 and counting retransmissions, whose packets are dropped."""
    drop_acks: Sequence[int] = ()
    changes: Sequence[tuple[float, dict[str, float]]] = ()
    """Times at which both directions of the link get other settings."""
    rivals: Sequence[str] = ()
    """Senders of further connections between the two hosts, which carry the same messages and are not traced."""
    idle: float = 1.5
    """Time from the SYN to time 0."""
    down_for: float = 0.0
    """Time after the SYN for which the link is down."""
    low_water: bool = True
    """Whether the receiver sets SO_RCVLOWAT, as the testbed's does."""
    taps: Sequence[str] = (SENDER,)
    """Hosts at which packets are recorded."""
    until: float = 300.0

    def build_network(self) -> Network:
        link = Channel(self.rate, self.rtt / 2, self.queue, connection_bandwidth=self.max_goodput, mtu=self.mtu)
        return star([(link, link)], replace(self.lan, mtu=self.mtu))

    def build_plan(self) -> Plan:
        return replace(plan_network(self.build_network(), self.tcp), gso_max_segs=self.gso)


RENO, DEFAULT_BUFFERS, BOTH = Tcp("reno"), Tcp("reno", buffer=6 << 20, send_buffer=4 << 20), (SENDER, RECEIVER)
DEEP = 10**8
"""Size of a queue that never overflows."""


def send(segments: int, *later: tuple[float, int], **options: Any) -> Transfer:
    """Return a transfer of one message at time 0 and any later ones, with sizes in segments of the default MSS."""
    return Transfer([(time, size * MSS) for time, size in ((0.0, segments), *later)], **options)


def repeat(segments: int, interval: float, count: int, **options: Any) -> Transfer:
    """Return a transfer of equal messages."""
    return send(segments, *((index * interval, segments) for index in range(1, count)), **options)


def lose(segments: int, drop: Iterable[int], *later: tuple[float, int]) -> Transfer:
    """Return a transfer at 10 Mbit/s, in packets of one segment, that loses the given transmissions."""
    return send(segments, *later, drop=list(drop), rate=1e7, gso=1, queue=DEEP)


def lose_at_random(seed: int) -> Transfer:
    """Return a transfer of two short messages that loses 10 to 35% of its packets, and sometimes ACKs."""
    rng = Random(seed)
    segments, loss = rng.choice([9, 20, 40, 80]), rng.choice([0.1, 0.2, 0.35])
    rtt, second = rng.choice([0.0007, 0.0033, 0.013, 0.047, 0.17]), rng.choice([1.5, 3, 6])
    rate = rng.choice([1.3e6, 1.1e7, 1.7e8])
    drop = [number for number in range(2 * segments) if rng.random() < loss][:25]
    drop_acks = [number for number in range(segments) if seed % 3 == 0 and rng.random() < 0.1]
    return send(segments, (second, segments), rate=rate, rtt=rtt, queue=DEEP, drop=drop, drop_acks=drop_acks, until=40)


def outage(start: float, end: float) -> list[tuple[float, dict[str, float]]]:
    """Return the changes that take the link down for some time."""
    return [(start, {"loss": 1.0}), (end, {"loss": 0.0})]


MEASUREMENTS: dict[str, tuple[str, list[Transfer]]] = {
    "handshake": ("cwnd srtt rto", [send(30, down_for=down, idle=2 * down + 1) for down in (0, 0.5, 2)]),
    "size": ("cwnd pacing_rate min_rtt", [
        *(send(1500, rate=1e7, rtt=rtt / 1e4, queue=DEEP, gso=45, tcp=RENO) for rtt in (4, 11, 16, 21, 26, 31, 50)),
        send(3000, rate=1e9, rtt=0.05, gso=45, tcp=RENO), send(2000, (5, 2000), rate=1e8, drop=[200]),
    ]),
    "hold": ("cwnd unacked srtt pacing_rate", [
        send(2500, rate=rate, rtt=rtt) for rate in (3e7, 1e8, 1e9) for rtt in (0.0005, 0.003, 0.02)
    ]),
    "host-queue": ("cwnd ssthresh state unacked wmem pacing_rate", [
        *(send(3000, rtt=rtt, lan=Channel(rate)) for rate, rtt in ((1e7, 0.02), (1e9, 0.002))),
        send(30_000, rate=1e11, rtt=0.002, lan=Channel(1e10)),
        send(1500, (20, 300), rtt=0.5, lan=Channel(1e7), tcp=Tcp("reno", False)),
        *(send(300, rtt=rtt, lan=Channel(1e7, queue=size)) for rtt in (0.002, 0.02) for size in (5000, 16_000)),
    ]),
    "max-rate": ("cwnd ssthresh wmem pacing_rate", [send(3000, rtt=0.02, max_goodput=rate) for rate in (1e7, 1e8)]),
    "send-buffer": ("cwnd sndbuf queued unacked notsent", [
        *(send(20_000, rate=1e9, gso=gso, tcp=DEFAULT_BUFFERS) for gso in (1, 10)),
        *(send(3000, mtu=mtu, gso=gso, tcp=DEFAULT_BUFFERS) for mtu, gso in ((576, 10), (4000, 3), (9000, 1))),
    ]),
    "growth": ("cwnd unacked", [
        *(repeat(segments, 0.15, 12, tcp=RENO) for segments in (4, 6, 14, 40)),
        send(150, *((0.5 + 0.05 * index, 4) for index in range(60)), tcp=RENO),
    ]),
    "hystart": ("cwnd ssthresh pacing_rate", [
        *(send(3000, rate=rate, rtt=rtt, queue=DEEP) for rate in (1e6, 1e7, 1e8) for rtt in (0.001, 0.01, 0.04, 0.1)),
        *(send(9000, rate=rate, rtt=0.001, queue=DEEP) for rate in (1e9, 3e9, 1e10)),
        send(3000, (8, 3000), rate=3e7, queue=DEEP),
        send(3000, (4, 3), (7, 1000), rate=3e7, queue=DEEP, tcp=Tcp("cubic", False),
             changes=[(3.9, {"loss": 1}), (5, {"loss": 0, "rate": 5e6})]),
        send(1160, rate=26.6e6, rtt=0.00746, rivals=[RECEIVER]), send(5000, rate=193e6, rtt=0.054, queue=651_375),
    ]),
    "hystart-again": ("cwnd ssthresh state", [
        send(6000, (8, 6000), rate=1e8, queue=DEEP, changes=[(8.12, {"delay": 0.08})]),
        send(200, (3, 9000), changes=[(2, {"delay": 0.06})]),
        send(3000, (8, 3000), rate=1e8, queue=400_000, changes=[(7, {"rate": 5e6, "queue": DEEP})]),
    ]),
    "rounds": ("cwnd ssthresh unacked rto", [
        repeat(1000, 4, 8, rate=1e9, tcp=Tcp("cubic", False), changes=[(0.12, {"delay": 0.06})]),
        repeat(3000, 9, 4, rate=1e8, queue=DEEP, changes=outage(0.3, 0.35)),
        *(send(30, (0.68, size), rate=1e9, rtt=0.2) for size in (25, 30)), send(3000, rate=1e9, rtt=0.14),
        send(6474, rate=1e8, rtt=0.15, queue=DEEP), repeat(7000, 4, 4, rate=1e8, rtt=0.03),
    ]),
    "cubic": ("cwnd ssthresh state", [
        *(send(6000, rate=1e8, gso=1, drop=drop) for drop in ([200], [200, 900])),
        send(6000, rate=1e8, gso=1, rtt=0.005, drop=[40]), send(6000, rate=1e7, rtt=0.04, queue=DEEP),
    ]),
    "idle": ("cwnd ssthresh rto", [
        *(send(150, (start, 300), tcp=RENO) for start in (0.6, 0.72, 1, 1.3, 3)),
        *(send(1000, (5, 1000), rate=1e8, gso=1, drop=[200], tcp=Tcp("cubic", restart)) for restart in (False, True)),
    ]),
    "rtt": ("srtt rttvar rto", [
        repeat(2, 0.6, 30, changes=[(3.5, {"delay": 0.25})]),
        repeat(2, 0.7, 30, rtt=0.5, changes=[(12.5, {"delay": 0.05})]),
        send(600, rate=1e7, rtt=0.6, queue=DEEP, tcp=RENO),
    ]),
    "recovery": ("cwnd ssthresh state lost", [
        lose(120, [14]), lose(120, range(12, 26)), lose(60, [4, 18]), lose(10, [8]), lose(120, [14, 40]),
        send(1000, rate=1e9, rtt=0.002, queue=DEEP, drop=[100]),
    ]),
    "rivals": ("cwnd ssthresh state srtt", [
        *(send(1500, rate=rate, rtt=rtt, rivals=rivals)
          for rate in (2.7e7, 4.3e8) for rtt in (0.00031, 0.0037, 0.0093) for rivals in ((), (RECEIVER,))),
        Transfer([(0.1 * index, 50_048) for index in range(6)], rate=1e7, rtt=0.004, rivals=[RECEIVER]),
    ]),
    "tail": ("cwnd ssthresh state lost", [
        lose(10, [9], (1, 30)), lose(10, [7, 8, 9], (1, 30)), lose(1, [0], (1, 30)),
        send(10, (1, 20), rate=1e7, drop_acks=[4]),
    ]),
    "timeout": ("cwnd ssthresh state lost rto", [
        lose(60, range(10, 31)), lose(10, range(5, 13), (2, 30)), lose(10, [4, 10], (2, 200)),
        send(1, rtt=0.01, changes=outage(-0.1, 400), until=600), send(10, rtt=0.01, changes=outage(-0.1, 2)),
        send(100, rate=1e7, rtt=0.02, gso=1, queue=DEEP, changes=[(0.03, {"delay": 0.4})]),
        send(10, (1, 20), rate=1e7, drop_acks=[2, 3, 4, 5]), send(20_000, rate=1e8, changes=outage(1.5, 2)),
    ]),
    "losses": ("cwnd ssthresh state srtt rto", [lose_at_random(seed) for seed in range(60)]),
    "acks": ("rcv_ssthresh", [
        send(1500, rate=1e8, gso=1, tcp=RENO, taps=BOTH), repeat(1, 0.08, 40, rate=1e8, rtt=0.01),
        *(send(300, (start, 300), rate=1e8, rtt=0.02, gso=1, tcp=Tcp(buffer=100_000)) for start in (0.33, 1)),
        *(send(1000, rate=5e7, rtt=rtt, gso=1, queue=DEEP, drop=[600, 620, 640], taps=BOTH) for rtt in (0.004, 0.05)),
        send(9000, rate=1e9, rtt=0.02, gso=1, drop=[5000]),
    ]),
    "window": ("rcvbuf rmem rcv_ssthresh rcv_space rcv_rtt", [
        *(send(30_000, rate=1e9, tcp=RENO, taps=BOTH, low_water=low_water) for low_water in (True, False)),
        repeat(100, 2, 5, rate=1e8, tcp=RENO, taps=BOTH),
        *(send(3000, rate=1e8, tcp=Tcp("reno", buffer=size), taps=BOTH) for size in (30_000, 200_000)),
        *(send(3000, mtu=mtu, gso=gso, tcp=RENO, taps=BOTH) for mtu, gso in ((576, 10), (9000, 1))),
    ]),
}  # fmt: skip
"""The statistics of interest and the transfers of each measurement."""


def trace(transfers: Sequence[Transfer], directory: Path) -> list[list[Row]]:
    """Return the events of each transfer. Those that are not cached run in one guest."""
    directory.mkdir(parents=True, exist_ok=True)
    files = [directory.resolve() / f"{hashlib.sha256(repr(item).encode()).hexdigest()[:16]}.json" for item in transfers]
    jobs = [
        (serialise(item.build_plan()), asdict(item), str(file))
        for item, file in zip(transfers, files, strict=True)
        if not file.exists()
    ]
    if jobs:
        (job_file := directory.resolve() / "jobs.json").write_text(json.dumps(jobs))
        run_guest(job_file, files)
    return [normalise(json.loads(file.read_text())) for file in files]


def run_guest(job_file: Path, outputs: Sequence[Path]) -> None:
    """Run the guest script, and exit if it does not write all outputs."""
    script = Path(__file__).resolve().with_name("tcp_behaviour_guest.py")
    guest = Guest("tcp-behaviour", require_kernel([]))
    try:
        guest.boot(
            "script", {"results": str(job_file.parent), "script": str(script), "arguments": [str(job_file)]}, seed=1
        )
        pidfd = guest.open_pidfd()
        select.select([pidfd], [], [], TIMEOUT)
        os.close(pidfd)
        if not all(file.exists() for file in outputs):
            raise SystemExit(f"the guest failed\n{guest.tail(40)}")
    finally:
        guest.close()


def normalise(rows: list[Row]) -> list[Row]:
    """Name each packet's event, count its sequence numbers from the end of the hello, and scale its window."""
    origin = scale = 0
    for row in rows:
        if "event" in row:
            continue
        is_forward = row["port"] == 7000
        if row["syn"]:
            origin, scale = (row["seq"] if is_forward else row["ack"] - 1) + 1 + HELLO_SIZE, row["scale"]
        else:
            row["window"] <<= scale
        row["event"] = "syn" if row["syn"] else "data" if is_forward else "ack"
        numbers = [row["seq"], row["ack"], *row["sack"]]
        row["seq"], row["ack"], *row["sack"] = ((number - origin + 2**31) % 2**32 - 2**31 for number in numbers)
    return rows


def format_rows(rows: list[Row], fields: Sequence[str], mss: int = MSS) -> Iterator[str]:
    """Yield one line per event."""
    for row in rows:
        text = f"{row['size'] / mss:.5g}"
        if row["event"] == "data":
            text = f"{row['seq'] / mss:.6g}+{text}"
        elif row["event"] in ("ack", "syn"):
            blocks = "".join(f"{edge / mss:.6g}{'- '[index % 2]}" for index, edge in enumerate(row["sack"]))
            text = f"{row['ack'] / mss:.6g} {blocks}window {row['window'] / mss:.1f}"
        values = " ".join(f"{field}={row[field]}" for field in fields if field in row)
        yield f"{row['time'] * 1e3:.3f} {row['host']} {row['event']} {text} {values}"


def main() -> None:
    """Print the traces of a measurement."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("name", choices=MEASUREMENTS)
    parser.add_argument("--output", type=Path, default=Path("results/tcp-behaviour"), help="directory for the traces")
    args = parser.parse_args()
    fields, transfers = MEASUREMENTS[args.name]
    for transfer, rows in zip(transfers, trace(transfers, args.output), strict=True):
        print(f"# {transfer}", *format_rows(rows, fields.split(), Channel(mtu=transfer.mtu).mss), sep="\n")


if __name__ == "__main__":
    main()
