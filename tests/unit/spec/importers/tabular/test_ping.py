"""Tests that ping logs give exactly the losses that occurred, however the log begins and ends."""

from collections.abc import Iterable
from itertools import pairwise
from pathlib import Path

import pytest

from testbed.spec.importers.traces.bandwidth_trace import load_trace
from testbed.spec.parsing.traces import LinkTrace

LINUX, BSD = "PING lima (192.0.2.1) 56(84) bytes of data.\n", "PING lima (192.0.2.1): 56 data bytes\n"


def replies(numbers: Iterable[int], rtt: float = 40) -> str:
    return "".join(f"64 bytes from 192.0.2.1: icmp_seq={number} ttl=55 time={rtt} ms\n" for number in numbers)


def summary(sent: int, received: int, interval: float = 1) -> str:
    counts = f"{sent} packets transmitted, {received} received, {100 - 100 * received / sent:g}% packet loss"
    return f"\n--- lima ping statistics ---\n{counts}, time {1000 * (sent - 1) * interval:.0f}ms\n"


def load(root: Path, text: str, encoding: str = "utf-8") -> LinkTrace:
    (root / "ping.txt").write_text(text, encoding=encoding)
    return load_trace(root / "ping.txt")


def list_outages(trace: LinkTrace) -> list[tuple[float, float]]:
    """Return the outages of a trace, which must have no random loss."""
    steps = trace.series.get("loss", ())
    assert {loss for _, loss in steps} <= {0, 1}
    return [(start, end) for (start, loss), (end, _) in pairwise(steps) if loss]


@pytest.mark.parametrize(("rtt", "interval", "in_flight"), [(5, 1, 1), (262, 1, 1), (650, 0.2, 4), (300, 0.01, 30)])
def test_probes_in_flight_are_not_lost(tmp_path: Path, rtt: float, interval: float, in_flight: int) -> None:
    trace = load(tmp_path, LINUX + replies(range(1, 51), rtt) + "^C" + summary(50 + in_flight, 50, interval))
    assert trace.series == {"delay": ((0, rtt / 2000), (50 * interval, 0))}
    assert any(note.startswith(f"ignored {in_flight} probe") and "in flight" in note for note in trace.notes)


@pytest.mark.parametrize(
    ("text", "outages"),
    [
        (LINUX + replies(range(1, 11)) + summary(13, 10), [(10, 13)]),
        (LINUX + replies(range(1, 11), 650) + summary(30, 10, 0.2), [(2, 6)]),
        (LINUX + replies(range(5, 11)), [(0, 4)]),
        (LINUX + replies(range(1, 6)) + summary(5, 5) + LINUX + summary(5, 0), [(5, 10)]),
        (replies(range(501, 511)) + summary(511, 510), []),
        (LINUX + replies((1, 2)) + "...\n" + replies((59, 60)) + summary(60, 60), []),
        (LINUX + replies((1, 2, 3)) + "64 bytes from 192.0.2.1: icmp_seq=4 ttl=5", []),
        (replies(range(1, 6)) + replies((1, 5)), [(6, 9)]),
        ("$ timeout 3 ping lima\n" + LINUX + replies((1, 2, 3)), []),
        (LINUX + replies(range(1, 6), 1500) + "no answer yet for icmp_seq=6\n" + summary(7, 5), []),
        (BSD + replies(range(3, 9)) + "9 packets transmitted, 6 packets received, 33.3% packet loss\n", [(0, 3)]),
        (
            BSD + "".join(f"Request timeout for icmp_seq {n}\n" for n in range(3)) + replies(range(20), 650)
            + "24 packets transmitted, 20 packets received, 16.7% packet loss\n",
            [],
        ),
        (
            "$ ping -i 0.2 lima\n" + BSD + replies(range(20), 650)
            + "24 packets transmitted, 20 packets received, 16% packet loss\n",
            [],
        ),
        (LINUX + replies((1, 2)) + "8 Pakete übertragen, 2 empfangen, 75% Paketverlust, Zeit 7000ms\n", [(2, 8)]),
    ],
    ids=[
        "final outage", "final outage on a long path", "initial outage", "run without replies", "start cut off",
        "middle cut out", "end cut off", "runs without headers", "command line", "-O", "BSD counts from 0",
        "macOS with an unknown interval", "interval in the command", "translated summary",
    ],
)  # fmt: skip
def test_only_real_outages(tmp_path: Path, text: str, outages: list[tuple[float, float]]) -> None:
    assert list_outages(load(tmp_path, text)) == outages


def test_loss_before_the_probe_in_flight_counts(tmp_path: Path) -> None:
    """Probe 10 had a whole second to return, and probe 11 did not."""
    trace = load(tmp_path, LINUX + replies(range(1, 10)) + summary(11, 9))
    assert trace.series["loss"] == ((0, pytest.approx(1 - 0.9**0.5)), (10, 0))


@pytest.mark.parametrize(
    ("reply", "timeout", "totals", "encoding"),
    [
        ("Reply from ::2: time=40ms", "Request timed out.", "Sent = 8, Received = 2, Lost = 6 (75% loss),", "ascii"),
        ("Antwort von 192.0.2.1: Bytes=32 Zeit=40ms TTL=55", "Zeitüberschreitung der Anforderung.", "", "cp850"),
        ("Antwort von ::2: Zeit=40ms", "Allgemeiner Fehler.", "Gesendet = 8, Empfangen = 2, Verloren = 6", "utf-16"),
        ("Risposta da 192.0.2.1: byte=32 durata=40ms TTL=55", "Richiesta scaduta.", "", "ascii"),
        ("Ответ от 192.0.2.1: число байт=32 время=40\u043c\u0441 TTL=55", "Превышен интервал ожидания.", "", "cp866"),
        (
            "来自 192.0.2.1 的回复: 字节=32 时间=40ms TTL=55",
            "请求超时。",
            "已发送 = 8, 已接收 = 2, 丢失 = 6 (75%)",
            "utf-8",
        ),
    ],
)
def test_windows_in_any_language(tmp_path: Path, reply: str, timeout: str, totals: str, encoding: str) -> None:
    lines = ["(c) Vendor.", "ping 192.0.2.1, 32 bytes:", reply, *[timeout] * 3, reply, *[timeout] * 3, "^C", totals]
    trace = load(tmp_path, "\n".join([*lines, "Minimum = 40ms, Maximum = 40ms, Mean = 40ms"]), encoding)
    assert (list_outages(trace), trace.series["delay"]) == ([(1, 4), (5, 8)], ((0, 0.02), (8, 0)))
    assert not any("missing" in note and "summary" in note for note in trace.notes)


def test_windows_summary_shows_that_a_remark_is_not_a_loss(tmp_path: Path) -> None:
    reply = "Antwort von 192.0.2.1: Bytes=32 Zeit=40ms TTL=55\n"
    text = f"{reply}Fenster zu.\n{reply}Pakete: Gesendet = 2, Empfangen = 2, Verloren = 0\n"
    assert load(tmp_path, text).series == {"delay": ((0, 0.02), (2, 0))}
