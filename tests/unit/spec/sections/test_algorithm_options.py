"""Tests that contradictory options are rejected, and ineffective ones reported."""

from dataclasses import dataclass

import pytest

from algorithms import fedavg
from testbed.runner.loading import read_experiment
from testbed.runner.validation.settings_checks import warn_about_ignored_settings
from testbed.spec.parsing.diagnostics import SpecError


def read(tmp_path, algorithm, workload="", workers=6):
    file = tmp_path / "options.yaml"
    file.write_text(f"""\
network: {{preset: star, workers: {workers}, links: {{bandwidth: 10 Mbit/s, rtt: 40 ms}}}}
workload: {{data: digits, model: softmax, batch_size: 32, lr: 0.1, {workload}}}
compute: {{step: 20 ms}}
algorithms: [{algorithm}]
horizon: {{time: 3 s, evaluate_every: 1 s, target: 80%}}
""")
    return read_experiment(file)


@pytest.mark.parametrize(
    ("algorithm", "message"),
    [
        ("fedavg: {trim: 0.1}", 'trim has no effect without "aggregator: trimmed_mean"'),
        ("fedavg: {aggregator: median, krum_keep: 2}", "krum_keep has no effect"),
        ("fedavg: {attack: noise}", "attack has no effect without faulty workers"),
        ("fedavg: {faulty: 1, attack: label_flip}", '"flip_labels: 1" in the workload'),
        ("ssgd: {dp_noise: 1}", "dp_noise has no effect"),
        ("fedprox: {server_optimiser: fedavgm, server_tau: 0.1}", "server_tau has no effect"),
        ("fedavg: {server_optimiser: fedadagrad, server_beta2: 0.9}", "server_beta2 has no effect"),
        ("FedAdam", 'use "fedavg: {server_optimiser: fedadam}"'),
        ("krum", 'use "fedavg: {aggregator: krum}"'),
        ("ssgd: {faulty: 6}", "less than the number of workers, 6"),
        ("ssgd: {aggregator: krum, krum_faulty: 2}", "7 updates per round, but there are 6"),
        ("fedavg: {aggregator: krum, fraction: 0.4}", "3 updates per round, but there are 2"),
        ("fedavg: {aggregator: krum, krum_keep: 6}", "exceeds n - f = 5"),
        ("fedavg: {over_selection: 1.3}", 'set "fraction: 0.76"'),
        ("rmfl: {aggregator: median, ciphertext_expansion: 2}", "cannot be computed on"),
        ("fedavg: {server_optimiser: fedadam, encryption_time: 10 ms}", "cannot be computed on"),
    ],
)
def test_contradictions_are_rejected(tmp_path, algorithm, message):
    with pytest.raises(SpecError, match=rf"options.yaml:4.*algorithms\[0\].*{message}"):
        read(tmp_path, algorithm)


@pytest.mark.parametrize(
    ("workload", "message"),
    [("flip_labels: 7", "at most 6"), ("optimiser: adaptive_momentum, momentum: 0.9", "does not apply")],
)
def test_invalid_workloads_are_rejected(tmp_path, workload, message):
    with pytest.raises(SpecError, match=message):
        read(tmp_path, "ssgd", workload)


@pytest.mark.parametrize(
    ("algorithm", "workload", "message"),
    [
        ("ssgd: {aggregator: median, faulty: 3}", "", "ssgd: median tolerates 2 faulty updates of 6"),
        ("ssgd: {aggregator: krum}", "flip_labels: 2", "krum tolerates 1 faulty updates of 6"),
        ("fedavg: {aggregator: median, faulty: 2, fraction: 0.5}", "", "tolerates 1 faulty updates of 3"),
        ("fedavg: {aggregator: trimmed_mean, trim: 0.1}", "", "drops none of 6 updates"),
        ("fedavg: {faulty: 1}", "flip_labels: 1", "both attacks"),
        ("ssgd: {worker_momentum: 0.9}", "momentum: 0.9", "applied twice"),
        ("fedavg: {worker_momentum: 0.9, server_optimiser: fedavgm}", "", "applied twice"),
        ("fedavg: {fraction: 0.5, over_selection: 3}", "", "asks for 9 workers"),
        ("fedavg: {send_order: slowest_first, timeout: 1 s}", "", "delays the fastest"),
        ("fedprox: {normalise: true}", "optimiser: adaptive_momentum", "constant momentum"),
        ("fedavg: {attack: sign_flip}", "", "attack has no effect without faulty workers"),
        ("fedavg: {trim: 0.2}", "", "trim has no effect"),
        ("allreduce: {quorum: 7}", "", "quorum is 7, but a round has at most 6 updates"),
        ("decoupled_diloco: {quorum: 7}", "", "at most 6 updates"),
        ("fedavg: {quorum: 4, fraction: 0.5}", "", "at most 3 updates"),
        ("nbsync: {quorum: 6, timeout: 1 s}", "", "requires all 6 workers"),
        ("fedavg: {timeout: 500}", "", "timeout (500 s) cannot expire within horizon.time (3 s)"),
        ("fedavg: {quorum: 5, timeout: 1 s, faulty: 1, attack: sign_flip}", "", None),
        ("clustered_fl: {clusters: 8}", "", "at least 2 will have no worker"),
        ("clustered_fl", "partition: {classes: 5}", "see by_worker"),
        ("ssgd, fedavg, fedprox, rmfl, clustered_fl, planned_gossip", "", None),
        ("fedavg: {aggregator: median, faulty: 2, dp_clip: 1, dp_noise: 1, server_optimiser: fedyogi}", "", None),
    ],
)
def test_warnings(tmp_path, caplog, algorithm, workload, message):
    warn_about_ignored_settings(read(tmp_path, algorithm, workload))
    assert [message in text for text in caplog.messages] == [True] if message else not caplog.messages


def test_subclass_may_redefine_an_option():
    @dataclass(frozen=True)
    class Hyper(fedavg.Hyper):
        trim: float = 0.3

    assert Hyper(trim=0.4).trim == 0.4
