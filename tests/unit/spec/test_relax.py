"""A relaxed experiment equals the one that its author would have written by hand."""

from pathlib import Path

import pytest

from testbed.errors import UserError
from testbed.scripting.experiment import parse_experiment
from testbed.spec.parsing.yaml_loader import parse_yaml
from testbed.spec.sections.relax import Relaxation
from testbed.tools.what_if.candidates import format_relax

FILE = """
network:
  sites: {a: {hosts: [ps, w1], lan: {bandwidth: 100 Mbit/s}}, b: {hosts: [w2]}, c: {hosts: [w3]}}
  links:
    - {between: [a, b], bandwidth: 10 Mbit/s, rtt: 40 ms, loss: 2%}
    - {between: [a, c], bandwidth: 3 Mbit/s, rtt: 16 ms, queue: 70 kB}
  server: ps
  connection_bandwidth: 900 kbit/s
  processing: {throughput: 1 Gbit/s, per_message: 2 ms}
  tcp: {buffer: 64 kB}
  events:
    - {at: 1 s, site: a, bandwidth: 7 Mbit/s}
    - {at: 2 s, between: [a, b], delay: 60 ms, loss: 8%}
    - {at: 3 s, between: [a, b], cut: true, duration: 1 s}
    - {every: 2 s, slowdown: [2, 5]}
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1}
compute: {step: 50 ms, slowdown: [1, 2, 6], aggregation: 5 GB/s}
algorithms: [ssgd]
horizon: {time: 10 s, evaluate_every: 1 s, target: 80%}
"""
SPLIT_EVENT = "between: [a, b], bandwidth: 14 Mbit/s}\n    - {at: 1 s, between: [a, c]"
EDITS = {
    "{bandwidth: 2}": {"100 M": "200 M", "10 M": "20 M", "3 M": "6 M", "7 M": "14 M"},
    "{bandwidth: 2, between: [b, a]}": {"10 M": "20 M", "site: a": SPLIT_EVENT},
    "{bandwidth: 3, lan: a}": {"100 M": "300 M"},
    "{latency: 2}": {"40 ms": "20 ms", "16 ms": "8 ms", "60 ms": "30 ms"},
    "{loss: 2}": {"2%": "1%", "8%": "4%"},
    "{compute: 2}": {"[1, 2, 6]": "[0.5, 1, 3]"},
    "[{compute: 2, workers: [w3]}, {compute: 3, workers: [w3]}]": {"[1, 2, 6]": "[1, 2, 1]"},
    "{aggregation: 2}": {"5 GB": "10 GB"},
    "{buffers: 2}": {"64 kB": "128 kB"},
    "{queues: 2}": {"70 kB": "140 kB", "2%": "2%, queue: 100 kB"},  # 10 Mbit/s x 40 ms = 50 kB
    "{connection_bandwidth: 2}": {"900 k": "1800 k"},
    "{processing: 2}": {"1 Gbit": "2 Gbit", "2 ms": "1 ms"},
    "{tcp: {streams: 8, congestion: bbr}}": {"64 kB": "64 kB, streams: 8, congestion: bbr"},
    "{tcp: {slow_start_after_idle: false}}": {"64 kB": "64 kB, slow_start_after_idle: false"},
    "{outages: false}": {"    - {at: 3 s, between: [a, b], cut: true, duration: 1 s}\n": ""},
    "{server: c}": {"[ps, w1]": "[w1]", "[w3]": "[ps, w3]"},
}


def read(directory: Path, text: str) -> tuple:
    (directory / "x.yaml").write_text(text)
    (run,) = parse_experiment(directory / "x.yaml").runs
    return run.network, run.changes, run.tcp, run.compute


@pytest.mark.parametrize("relax", EDITS)
def test_relax_equals_an_edit(relax, tmp_path):
    edited = FILE
    for old, new in EDITS[relax].items():
        edited = edited.replace(old, new)
    assert read(tmp_path, f"{FILE}relax: {relax}") == read(tmp_path, edited)


def test_factors_of_different_links_do_not_multiply(tmp_path):
    changes = [{"bandwidth": 1000, "between": ["a", site]} for site in "bbcc"]
    by_hand = FILE.replace("10 Mbit", "10 Tbit").replace("3 Mbit", "3 Tbit")
    assert read(tmp_path, f"{FILE}relax: {changes}")[0] == read(tmp_path, by_hand)[0]


def test_traces_are_relaxed(tmp_path):
    text = FILE.replace("at: 1 s, site: a, bandwidth: 7 Mbit/s", "trace: ./lte.csv, site: c")
    (tmp_path / "lte.csv").write_text("time_s,down_mbps,up_mbps,rtt_ms\n0,20,5,40\n30,10,1,80\n")
    text = text.replace("    - {every: 2 s, slowdown: [2, 5]}\n", "")
    _, changes, *_ = read(tmp_path, text + "relax: [{bandwidth: 2, between: [a, c]}, {latency: 4}]")
    link = changes[0].link
    assert (link.forward.rate, link.backward.rate, link.rtt) == pytest.approx((40e6, 10e6, 0.01))


@pytest.mark.parametrize(
    ("relax", "message"),
    [
        ("{bandwidth: 2, latency: 2}", "expected one change"),
        ("{latency: 2, lan: a}", 'applies only to "bandwidth"'),
        ("{bandwidth: 2, between: [b, c]}", "no link joins"),
        ("{bandwidth: 2, lan: b}", "has no effect"),
        ("[{loss: 2}, {compute: 2, workers: [w9]}]", r"relax\[1\].workers"),
        ("{server: mars}", "not a site"),
        ("{bandwidth: 0.5}", "relax.bandwidth"),
        ("{tcp: {}}", "relax.tcp: is empty"),
        ("{tcp: {streams: 0}}", "relax.tcp.streams"),
        ("{outages: true}", "can only remove"),
        ("latency", "a mapping"),
        pytest.param([{"compute": 1000}] * 200, r"relax\[1\].compute: a step would take 0.05 us", id="compute"),
        *(
            pytest.param([{kind: 1000}] * 200, rf"relax\[3\].{kind}: .* multiply to 1e\+12", id=kind)
            for kind in ("bandwidth", "latency", "loss", "aggregation", "processing", "queues")
        ),
    ],
)
def test_invalid_change_is_located(relax, message, tmp_path):
    with pytest.raises(UserError, match=message):
        read(tmp_path, f"{FILE}relax: {relax}")


@pytest.mark.parametrize("site", ["New York, NY", "12", "1e3", "09", "null", "São Paulo"])
def test_recommendation_can_be_read_back(site):
    assert parse_yaml(format_relax([Relaxation(server=site)]), "--set").value == {"server": site}


@pytest.mark.parametrize("kind", ["bandwidth", "latency", "loss", "compute", "buffers", "processing"])
def test_factor_of_one_is_the_baseline(kind: str, tmp_path: Path) -> None:
    assert read(tmp_path, f"{FILE}relax: {{{kind}: 1}}") == read(tmp_path, FILE)
