"""The hosts engine in virtual time: the unmodified command on every host of an emulated network.

On a star of four workers at 10 Mbit/s and 100 ms, SSGD and FedAvg have the same loss in each round as on `virtual`. The
number of steps of AD-PSGD and NetMax differs by at most 0.5%. Gossip depends on the order of events, so its curves
differ more.

With packet loss, the two engines lose different packets. `benchmarks/real_hosts.py spread` measures the effect.
"""

import re
import subprocess
import sys

import pytest

from testbed.engines.hosts.launch import list_hosts
from testbed.paths import PROJECT
from testbed.runner.loading import read_experiment
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from tests.support.cli import run_without_report
from tests.support.host_lab import TOKEN, WITH_REPORT, WITHOUT_REPORT
from tests.support.host_results import assert_equal_losses, count_steps, read_fidelity, read_table

pytestmark = [pytest.mark.exhaustive, pytest.mark.timeout(1800), pytest.mark.usefixtures("kernel")]

WAN = "network: {preset: star, workers: 4, links: {bandwidth: 10 Mbit/s, rtt: 100 ms}}\n"
FIVE = """\
compute: {step: 100 ms, slowdown: [1, 2, 1, 3]}
algorithms: [nbsync, netmax, {fedavg: {local_steps: 4}}, adpsgd, ssgd]
"""
NON_IID = "data: digits, model: mlp, batch_size: 32, lr: 0.1, partition: {dirichlet: 0.5}"
SMALL = "workload: {data: digits, model: mlp, batch_size: 32, lr: 0.1}\ncompute: {step: 50 ms}\n"


def run_on_hosts(directory, reality, *arguments, module=WITHOUT_REPORT):
    """Run `x.yaml` on hosts whose network and failures are those of `reality`, and return the output of rank 0."""
    (directory / "reality.yaml").write_text(reality)
    hosts = ",".join(list_hosts(read_experiment(directory / "x.yaml").runs[0].network))
    variables = [f"TESTBED_TOKEN={TOKEN}", f"PYTHONPATH={PROJECT}", "TESTBED_STRICT=1"]
    outer = ["exec", "reality.yaml", "--hosts", hosts, *(f"--env={item}" for item in variables)]
    inner = [sys.executable, "-m", module, "run", "x.yaml", "--engine", "hosts", *arguments]
    command = [sys.executable, "-m", "testbed", *outer, "--", *inner]
    process = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=1700, check=False)
    print(process.stdout, process.stderr)
    return "\n".join(re.findall(r"^server *\| ?(.*)", process.stdout + process.stderr, re.MULTILINE))


def run_both(directory, network, settings):
    """Emulate an experiment, and run it on hosts with the same network. Return both directories and the output."""
    (directory / "x.yaml").write_text(network + settings)
    assert run_without_report(directory, "x.yaml", "--jobs", "1").returncode == 0
    output = run_on_hosts(directory, network)
    return directory / "results/x-hosts", directory / "results/x", output


def find_time_to_target(run, target):
    return next(row["time"] for row in read_table(run, "metrics") if row["accuracy"] >= target)


def test_short_runs_with_a_schedule_on_lossy_links_have_the_losses_of_the_simulator(tmp_path):
    network = "network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms, loss: 0.5%}}\n"
    workload = f"workload: {{{NON_IID}, lr_warm_up: 10 steps, lr_cosine: 40 steps}}\n"
    horizon = "horizon: {time: 4 s, evaluate_every: 0.1 s, target: 80%}\n"
    (tmp_path / "x.yaml").write_text(network + workload + FIVE.replace("[1, 2, 1, 3]", "[1, 2]") + horizon)
    run_on_hosts(tmp_path, network)
    assert run_without_report(tmp_path, "x.yaml", "--engine", "sim", "--jobs", "1").returncode == 0
    real, simulated = tmp_path / "results/x-hosts", tmp_path / "results/x-sim"
    for label in ("ssgd", "fedavg"):
        assert_equal_losses(real / label / "seed=1", simulated / label / "seed=1", min_rounds=4)
    for label in ("nbsync", "netmax", "adpsgd"):
        metrics = read_table(real / label / "seed=1", "metrics")
        assert metrics[-1]["loss"] < metrics[0]["loss"]


def test_five_algorithms_agree_with_emulation(tmp_path):
    settings = (
        f"workload: {{{NON_IID}, payload: 100 kB}}\nhorizon: {{time: 30 s, evaluate_every: 0.25 s, target: 80%}}\n"
    )
    real, emulated, output = run_both(tmp_path, WAN, FIVE + settings)
    for label in ("ssgd", "fedavg"):
        assert_equal_losses(real / label / "seed=1", emulated / label / "seed=1", min_rounds=15)
    # The hosts' slow links carry single frames, which slow SSGD down. Any loss rate gives an emulation the same.
    single_frames = ["--only", "ssgd", "--name", "frames", "--set", "network.links.loss=0.0001%"]
    assert run_without_report(tmp_path, "x.yaml", *single_frames).returncode == 0
    for label, expected in {"ssgd": tmp_path / "results/frames", "fedavg": emulated, "nbsync": emulated}.items():
        times = [find_time_to_target(root / label / "seed=1", 0.8) for root in (real, expected)]
        assert times[0] == pytest.approx(times[1], rel=0.01)
    for label in ("adpsgd", "netmax"):
        steps = [count_steps(root / label / "seed=1") for root in (real, emulated)]
        assert steps[0] == pytest.approx(steps[1], rel=0.1)
    rows = read_table(real / "ssgd/seed=1", "metrics")
    assert [row["samples"] for row in rows] == [4 * 32 * row["version"] for row in rows]
    assert [read_fidelity(run)["degraded"] for run in real.glob("*/seed=1")] == [[]] * 5
    assert "Predicted and real (emulation, 1 seed). The ranking" in output


def test_packet_loss_changes_only_the_times_of_a_fixed_number_of_rounds(tmp_path):
    horizon = "horizon: {time: 5 min, rounds: 12, evaluate_every: 0.1 s, target: 80%}\n"
    settings = f"workload: {{{NON_IID}}}\n{horizon}"
    real, emulated, _ = run_both(tmp_path, WAN.replace("100 ms", "100 ms, loss: 0.5%"), FIVE + settings)
    for label, local_steps in (("ssgd", 1), ("fedavg", 4)):
        assert_equal_losses(real / label / "seed=1", emulated / label / "seed=1", min_rounds=12)
        last = read_table(real / label / "seed=1", "metrics")[-1]
        assert (last["version"], last["samples"]) == (12, 12 * local_steps * 4 * 32)
    for label in ("nbsync", "netmax", "adpsgd"):
        assert max(row["version"] for row in read_table(real / label / "seed=1", "metrics")) >= 12
        assert read_fidelity(real / label / "seed=1")["observed"]["failures"] == []
    assert any(row["again"] for run in real.glob("*/seed=1") for row in read_table(run, "connections"))


def test_every_builtin_finishes_or_is_refused(tmp_path):
    network = WAN.replace("100 ms", "4 ms")
    settings = f"{SMALL}horizon: {{time: 2.5 s, evaluate_every: 1 s, target: 80%}}\n"
    refused = {"pipeline", "splitfed"}
    supported = [name for name in BUILTIN_ALGORITHMS if name not in {*refused, "centralised"}]
    (tmp_path / "x.yaml").write_text(f"{network}{settings}algorithms: [{', '.join(BUILTIN_ALGORITHMS)}]\n")
    refusal = run_without_report(tmp_path, "x.yaml", "--engine", "hosts")
    assert refusal.returncode == 2
    assert set(re.findall(r"algorithms: (\w+) calls untimed_gradient", refusal.stderr)) == refused
    assert re.findall(r"algorithms: (\w+) trains on other sites' data", refusal.stderr) == ["centralised"]

    run_on_hosts(tmp_path, network, "--only", ",".join(supported))
    for name in supported:
        assert count_steps(tmp_path / "results/x-hosts" / name / "seed=1") > 0, name


@pytest.mark.parametrize("algorithm", ["netmax", "{nbsync: {timeout: 1 s, quorum: 2}}"], ids=["netmax", "nbsync"])
def test_others_continue_without_a_silent_worker(tmp_path, algorithm):
    network = WAN.replace("100 ms", "4 ms").replace("workers: 4", "workers: 3")
    horizon = "horizon: {time: 45 s, evaluate_every: 5 s, target: 80%}\n"
    (tmp_path / "x.yaml").write_text(f"{network}{SMALL.replace('50 ms', '200 ms')}{horizon}algorithms: [{algorithm}]\n")
    output = run_on_hosts(tmp_path, network + "failures: {w3: {at: 15 s, kind: silent}}\n")
    (run,) = tmp_path.glob("results/x-hosts/*/seed=1")
    assert "w3 was lost at" in output
    assert count_steps(run, "w3") > 10
    for worker in ("w1", "w2"):
        assert count_steps(run, worker, since=35) > 5


def test_run_ends_cleanly_with_clocks_that_are_wrong_and_the_report_uses_what_was_measured(tmp_path):
    """Asymmetric delays make the workers start 0.2 s after the server. The file knows nothing of them."""
    reality = (
        "network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, delay: 10 ms, down: {delay: 410 ms}}}\n"
    )
    network = "network: {preset: star, workers: 2, links: {bandwidth: 7 Mbit/s, rtt: 3 ms}}\n"
    settings = "algorithms: [ssgd]\nheartbeats: false\nhorizon: {time: 10 s, evaluate_every: 0.5 s, target: 50%}\n"
    (tmp_path / "x.yaml").write_text(network + SMALL + settings)
    output = run_on_hosts(tmp_path, reality, module=WITH_REPORT)
    run = tmp_path / "results/x-hosts/ssgd/seed=1"
    assert count_steps(run) > 10
    assert read_fidelity(run)["hosts"]["w1"]["clock"][0]["offset"] == pytest.approx(0.2, abs=0.002)
    assert "latency (420 ms round trip)" in output
    assert "server to w1 is 420." in output
    report = (tmp_path / "results/x-hosts/report.html").read_text()
    assert "real hosts (server, w1, w2)" in report
    assert "emulated network" not in report
    assert "7 Mbit/s" not in report


def test_replicas_are_uploaded_after_training_unless_the_target_needs_them(tmp_path):
    network = "network: {preset: star, workers: 2, links: {bandwidth: 1 Mbit/s, rtt: 4 ms}}\n"
    horizon = "horizon: {time: 12 s, evaluate_every: 0.5 s, target: 99.9%}\n"
    matrix = "matrix: {horizon.until_target: [false, true]}\n"
    (tmp_path / "x.yaml").write_text(f"{network}{SMALL}{horizon}{matrix}algorithms: [adpsgd]\n")
    output = run_on_hosts(tmp_path, network)
    deferred, streamed = map(read_fidelity, sorted(tmp_path.glob("results/x-hosts/*/adpsgd/seed=1")))
    assert 0 < deferred["upload_share"] < 0.05
    assert deferred["degraded"] == []
    replica_bits = 8 * 4 * (64 * 64 + 64 + 64 * 10 + 10)
    assert streamed["upload_share"] == pytest.approx(replica_bits / 0.5 / 1e6, rel=0.2)
    assert "of a link during training" in " ".join(output.split())


def test_upload_outlasts_the_timeout_and_a_slow_link_is_not_called_latency(tmp_path):
    """Each worker has about 200 models of 19 kB, which take over two minutes."""
    network = "network: {preset: star, workers: 2, links: {bandwidth: 200 kbit/s, rtt: 100 ms}}\n"
    (tmp_path / "x.yaml").write_text(
        f"{network}{SMALL}horizon: {{time: 20 s, target: 50%}}\nalgorithms: [adpsgd, ssgd]\n"
    )
    output = run_on_hosts(tmp_path, network, "--timeout", "60", module=WITH_REPORT)
    assert read_table(tmp_path / "results/x-hosts/adpsgd/seed=1", "metrics")[-1]["time"] == 20
    uploaded = [float(size) for size in re.findall(r"uploaded ([\d.]+) MB of", output)]
    assert len(uploaded) > 4
    assert uploaded == sorted(set(uploaded))
    assert "the network" in output
    assert "latency" not in output
