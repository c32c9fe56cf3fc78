"""Tests of the bottleneck on simulated runs that are built to have one cause."""

import re

import pytest

from testbed.analysis.bottleneck.time_sampling import RunSampler
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.failures.stalls import find_stalls
from testbed.analysis.text.explanation import describe_bottleneck
from testbed.record.results import load
from testbed.runner.events import Listener
from testbed.runner.experiment import ExecutionOptions, run_experiment
from testbed.scripting.experiment import parse_experiment

pytestmark = pytest.mark.exhaustive

FAST = {"bandwidth": "1 Gbit/s", "rtt": "0 ms"}


def simulate(directory, experiment):
    sweep = parse_experiment({**experiment, "engine": "sim"})
    outcome = run_experiment(sweep, directory, ExecutionOptions(jobs=1, report=False), Listener())
    assert not outcome.num_failed
    return load(directory / experiment["name"])


def compare(directory, links=FAST, network=None, workload=None, compute=None, **sections):
    experiment = {
        "name": "x",
        "network": {"preset": "star", "workers": 3, "links": links, **(network or {})},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1, **(workload or {})},
        "compute": {"step": "100 ms", **(compute or {})},
        "horizon": {"time": "20 s", "evaluate_every": "1 s", "target": "100%"},
        "algorithms": ["ssgd"],
        **sections,
    }
    return Comparison(simulate(directory, experiment))


def test_straggler(tmp_path):
    """Two of three workers wait for 300 ms of every 400 ms."""
    comparison = compare(tmp_path, compute={"slowdown": [1, 4, 1]}, algorithms=["ssgd", "allreduce", "fedavg"])
    for label, item in comparison.bottlenecks.items():
        assert (item.cause, item.subject) == ("straggler", "w2"), label
        assert item.fraction == pytest.approx(0.5, abs=0.03)
    assert describe_bottleneck(comparison, "ssgd", brief=True) == "straggler w2"


def test_waiting_names_its_period(tmp_path):
    """Steps of 100 ms alternate with a round trip of 50 ms. It falls to 0 long after the target is reached."""
    network = {"events": [{"at": "10 s", "site": f"site{index}", "rtt": "0 ms"} for index in (1, 2, 3)]}
    horizon = {"time": "20 s", "evaluate_every": "1 s", "target": "50%"}
    comparison = compare(tmp_path, {**FAST, "rtt": "50 ms"}, network, horizon=horizon)
    text = describe_bottleneck(comparison, "ssgd")
    assert int(re.search(r"waits (\d+)% of the time \(until the target\)", text)[1]) == pytest.approx(33, abs=4)
    assert 1 - comparison.worker_phases["compute"].mean() == pytest.approx(1 / 6, abs=0.02)


def test_pipeline_bubble_is_not_straggling(tmp_path):
    """With S = 3 stages and M = 2 micro-batches, stages idle for (S - 1) / (M + S - 1) of the time."""
    comparison = compare(tmp_path, algorithms=[{"pipeline": {"layers": 3, "activation_bytes": 1, "micro_batches": 2}}])
    item = comparison.bottlenecks["pipeline"]
    assert item.fraction == pytest.approx(0.5, abs=0.03)
    expected = f"Pipeline waits {item.fraction:.0%} of the whole run for other stages to compute."
    assert describe_bottleneck(comparison, "pipeline") == expected


@pytest.mark.parametrize("scale", [1, 0.5])
def test_slow_link_is_not_mistaken_for_a_straggler(tmp_path, scale):
    """The other workers wait for w3, whose link carries 250 kB each way in 2 x 1.046 s per 100 ms step.

    They compute during one of these transfers, and also wait for its step.
    """
    links = [FAST, FAST, {**FAST, "bandwidth": "2 Mbit/s"}]
    comparison = compare(tmp_path, links, workload={"payload": "250 kB", "scale": scale})
    item = comparison.bottlenecks["ssgd"]
    assert item.fraction == pytest.approx((2.092 - 0.1 * 2 / 3) / 2.192, abs=0.02)
    link = "the hub\N{EN DASH}site3 link (2 Mbit/s)"
    expected = f"SSGD waits {2.092 / 2.192:.0%} of the whole run, mostly for bandwidth on {link}."
    assert describe_bottleneck(comparison, "ssgd") == expected


def test_workers_that_are_not_sampled_do_not_wait(tmp_path):
    """One of three equal workers trains at a time, on fast links."""
    comparison = compare(tmp_path, algorithms=[{"fedavg": {"fraction": 0.3, "local_steps": 2}}])
    assert describe_bottleneck(comparison, "fedavg").endswith("limited by compute: its sampled workers rarely wait.")


def test_latency(tmp_path):
    """A step of 100 ms is followed by a round trip of 300 ms. The ring's path crosses two such links."""
    comparison = compare(tmp_path, {"bandwidth": "1 Gbit/s", "rtt": "300 ms"}, algorithms=["ssgd", "allreduce"])
    assert comparison.bottlenecks["ssgd"].fraction == pytest.approx(0.75, abs=0.03)
    phrases = [describe_bottleneck(comparison, label, brief=True) for label in ("ssgd", "allreduce")]
    assert phrases == ["latency (300 ms round trip)", "latency (600 ms round trip)"]


@pytest.mark.parametrize(("step", "cause"), [(250, "latency"), (320, "compute")])
def test_distant_worker_in_a_short_run(tmp_path, step, cause):
    """Each of four rounds is one step and the longest round trip, 280 ms. The last upload counts too."""
    links = [{**FAST, "rtt": f"{rtt} ms"} for rtt in (0, 0, 280)]
    horizon = {"time": f"{4 * (step + 280) + 1} ms", "evaluate_every": "0.1 s", "target": "100%"}
    comparison = compare(tmp_path, links, compute={"step": f"{step} ms"}, horizon=horizon)
    assert comparison.bottlenecks["ssgd"].cause == cause


def test_reports_the_bandwidth_after_a_link_change(tmp_path):
    events = [{"at": "1 s", "between": ["site1", "hub"], "slowdown": 1000}]
    item = compare(tmp_path, network={"events": events}, workload={"payload": "100 kB"}).bottlenecks["ssgd"]
    assert (item.cause, set(item.subject.split(">")), item.value) == ("bandwidth", {"site1", "hub"}, 1e6)


def test_sample_efficiency_and_compute(tmp_path):
    """Neither waits, and a fifth of the learning rate needs several times as many samples."""
    algorithms = [{"ssgd": {"lr": 0.1}}, {"use": "ssgd", "label": "timid", "lr": 0.02}]
    horizon = {"time": "40 s", "evaluate_every": "0.2 s", "target": "85%", "until_target": True}
    comparison = compare(tmp_path, algorithms=algorithms, horizon=horizon)
    fast, slow = comparison.bottlenecks.values()
    assert (fast.cause, slow.cause, slow.subject) == ("compute", "samples", "ssgd")
    assert slow.value == pytest.approx(comparison.ranking["ssgd"].speedup.factor, rel=0.1)


def test_instant_messages_within_a_site_do_not_hide_the_slow_link(tmp_path):
    """The workers are equally fast, and 500 kB take 2 s between the sites."""
    (tmp_path / "sites.csv").write_text("from,to,RTT (ms),Mbit/s\na,b,2,2\n")
    experiment = {
        "name": "x",
        "network": {"matrix": str(tmp_path / "sites.csv"), "workers": {"a": 2, "b": 2}},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1, "payload": "500 kB"},
        "compute": {"step": "100 ms"},
        "horizon": {"time": "30 s", "evaluate_every": "10 s", "target": "100%"},
        "algorithms": ["adpsgd"],
    }
    results = simulate(tmp_path, experiment)
    item, spans = Comparison(results).bottlenecks["adpsgd"], results.spans[results.spans["phase"] == "compute"]
    waiting = 1 - (spans["end"] - spans["start"]).sum() / (4 * 30)
    parts = RunSampler(results, *next(iter(results.specs)), end=30).sample_workers(600)
    assert sum(part.weight for part in parts if part.cause == "bandwidth") / 600 == pytest.approx(waiting, abs=0.04)
    assert item.cause == "compute"  # the passive workers never wait, and take most of the steps
    assert item.fraction == pytest.approx(waiting, abs=0.04)


def test_equally_fast_workers_are_not_stragglers(tmp_path):
    """Rounds last one local epoch, and the workers have different amounts of data."""
    algorithms, workload = [{"fedavg": {"local_epochs": 1}}], {"partition": {"quantity": 1.5}, "batch_size": 16}
    comparison = compare(tmp_path, network={"workers": 8}, workload=workload, algorithms=algorithms)
    largest = comparison.results.classes.groupby("node")["samples"].sum().idxmax()
    item = comparison.bottlenecks["fedavg"]
    assert (item.cause, item.subject) == ("data", largest)
    assert describe_bottleneck(comparison, "fedavg").endswith(", under local_epochs.")


SHORT = {"time": "8 s", "evaluate_every": "4 s", "target": "100%"}
LIMITS = {
    # A ring of three sends 4/3 of the payload: 400 ms per step of 100 ms.
    "the limit per connection (connection_bandwidth: 8 Mbit/s)": {
        "network": {"connection_bandwidth": "8 Mbit/s"},
        "workload": {"payload": "300 kB"},
        "algorithms": ["allreduce"],
    },
    "the cost per message (processing.per_message: 200 ms)": {"network": {"processing": {"per_message": "200 ms"}}},
    # The server receives and then sends three models, in 200 ms each.
    "host throughput (processing.throughput: 12 Mbit/s)": {
        "network": {"processing": {"throughput": "12 Mbit/s"}},
        "workload": {"payload": "100 kB"},
    },
    # Each direction takes 40 windows of half the buffer.
    "socket buffers (tcp.buffer allows 0.05 MB per round trip)": {
        "links": {**FAST, "rtt": "5 ms"},
        "network": {"tcp": {"buffer": "100 kB", "slow_start_after_idle": False}},
        "workload": {"payload": "2 MB"},
    },
    "encryption and decryption": {"algorithms": [{"ssgd": {"encryption_time": "0.3 s", "decryption_time": "0.1 s"}}]},
}


@pytest.mark.parametrize("cause", LIMITS)
def test_limits_other_than_links(tmp_path, cause):
    """Each limit adds 400 ms to a step of 100 ms.

    A host serves its connections unevenly, so the first worker computes while the others still receive. The expected
    fraction for its throughput is therefore the one measured with Linux's TCP, on the virtual engine.
    """
    expected = 0.768 if cause.startswith("host throughput") else 0.8
    comparison = compare(tmp_path, horizon=SHORT, **LIMITS[cause])
    [(label, item)] = comparison.bottlenecks.items()
    assert describe_bottleneck(comparison, label).endswith((f"of the whole run for {cause}.", f"mostly for {cause}."))
    assert item.fraction == pytest.approx(expected, abs=0.06)


def test_equal_waits_differ_in_what_limits_them(tmp_path):
    """Both wait 50 ms per step of 100 ms. Faster steps do not help if they overlap a transfer of 150 ms."""
    blocking = compare(tmp_path / "a", {**FAST, "rtt": "50 ms"}, horizon=SHORT)
    overlapping = compare(tmp_path / "b", {**FAST, "rtt": "150 ms"}, horizon=SHORT, algorithms=["dpsgd"])
    items = [blocking.bottlenecks["ssgd"], overlapping.bottlenecks["dpsgd"]]
    assert [item.cause for item in items] == ["compute", "latency"]
    assert [item.fraction for item in items] == pytest.approx([1 / 3, 1 / 3], abs=0.04)
    waiting = 1 - blocking.worker_phases["compute"].mean()
    assert items[0].fraction == pytest.approx(waiting, abs=0.02)
    expected = f"SSGD is limited by compute, although it waits {items[0].fraction:.0%} of the whole run."
    assert describe_bottleneck(blocking, "ssgd") == expected


def test_paced_ring_hides_its_latency(tmp_path):
    """A piece spends most of its flight propagating, but the links need 560 ms per step and the four hops 40 ms."""
    links = {"bandwidth": "20 Mbit/s", "rtt": "10 ms"}
    network = {"tcp": {"ring_pacing": True}}
    comparison = compare(tmp_path, links, network, {"payload": "1 MB"}, horizon=SHORT, algorithms=["allreduce"])
    assert comparison.bottlenecks["allreduce"].cause == "bandwidth"


def test_one_of_two_equal_limits_is_not_singled_out(tmp_path):
    """Relaxing only the slowest link or worker would gain 5%."""
    links = [FAST, {**FAST, "bandwidth": "2 Mbit/s"}, {**FAST, "bandwidth": "2.1 Mbit/s"}]
    comparison = compare(tmp_path / "a", links, workload={"payload": "100 kB"}, horizon=SHORT)
    assert "bandwidth on several links" in describe_bottleneck(comparison, "ssgd")
    comparison = compare(tmp_path / "b", compute={"slowdown": [1, 4, 4.2]}, horizon=SHORT)
    assert describe_bottleneck(comparison, "ssgd", brief=True) == "stragglers"


@pytest.mark.parametrize(("lr", "time", "cause"), [(0.002, 12, "compute"), (0.3, 12, "latency"), (0.3, 24, "overlap")])
def test_overlapped_rounds_matter_once_local_training_converges(tmp_path, lr, time, cause):
    """A round trip hides 20 steps. Tiny steps add up however they are grouped, but large ones fit only local data."""
    workload = {"lr": lr, "partition": {"dirichlet": 0.3}}
    horizon = {"time": f"{time} s", "evaluate_every": "1 s", "target": "100%"}
    comparison = compare(tmp_path, {**FAST, "rtt": "1950 ms"}, None, workload, horizon=horizon, algorithms=["nbsync"])
    assert comparison.bottlenecks["nbsync"].cause == cause


@pytest.mark.parametrize("kind", ["crash", "pause"])
def test_outage_is_named_even_if_workers_keep_computing(tmp_path, kind):
    """No round ends during 15 of the 20 s."""
    failures = {"w3": {"at": "2 s", "duration": "15 s", "kind": kind}}
    comparison = compare(tmp_path, failures=failures, algorithms=["ssgd", "nbsync"])
    for label in ("ssgd", "nbsync"):
        assert comparison.bottlenecks[label].fraction == pytest.approx(0.75, abs=0.03)
        assert describe_bottleneck(comparison, label).endswith("of its time to the outage of w3.")


@pytest.mark.parametrize(("slowdown", "cause"), [(1, "failure"), (100, "timeout")])
def test_outage_is_not_blamed_for_timeouts_that_occur_without_it(tmp_path, slowdown, cause):
    """If w3's step takes 10 s, every round lasts for its timeout, whether or not w2 is paused."""
    failures = {"w2": {"at": "5 s", "duration": "13 s", "kind": "pause"}}
    algorithms = [{"ssgd": {"timeout": "1 s", "quorum": 1}}]
    comparison = compare(tmp_path, compute={"slowdown": {"w3": slowdown}}, failures=failures, algorithms=algorithms)
    assert comparison.bottlenecks["ssgd"].cause == cause


def test_outage_needs_a_clear_lead_if_updates_are_stale(tmp_path):
    """The outage takes 4.8 s, and the steps 3.2 s. Only SSGD's workers certainly achieve nothing in the meantime."""
    failures = {"w3": {"at": "1 s", "duration": "4.8 s", "kind": "pause"}}
    comparison = compare(tmp_path, failures=failures, horizon=SHORT, algorithms=["ssgd", "nbsync"])
    assert describe_bottleneck(comparison, "ssgd", brief=True) == "the outage of w3"
    assert describe_bottleneck(comparison, "nbsync").startswith("NBSync is limited by outages and by compute. The rec")


@pytest.mark.parametrize(("alpha", "expected"), [(0.1, "compute or latency (900 ms round trip)"), (100, "compute")])
def test_lagging_worker_matters_once_its_data_is_needed(tmp_path, alpha, expected):
    """w3 takes one step for ten of each other worker. At a tiny learning rate, the model still gains from any data."""
    links = [FAST, FAST, {**FAST, "rtt": "900 ms"}]
    algorithms = [{"asgd": {"lr": 0.3}}, {"use": "asgd", "label": "early", "lr": 0.002}]
    comparison = compare(
        tmp_path, links, None, {"partition": {"dirichlet": alpha}}, horizon=SHORT, algorithms=algorithms
    )
    assert describe_bottleneck(comparison, "asgd", brief=True) == expected
    assert comparison.bottlenecks["early"].cause == "compute"


def test_slightly_slower_worker_is_no_straggler(tmp_path):
    """Doubling the speed of w3 gains at most 50%, and doubling that of all workers 100%."""
    comparison = compare(tmp_path, compute={"slowdown": [1, 1, 1.5], "jitter": {"lognormal": 0.3}}, horizon=SHORT)
    assert describe_bottleneck(comparison, "ssgd").startswith("SSGD is limited by compute, although it waits")


def test_crashed_worker_does_not_wait_for_the_others(tmp_path):
    comparison = compare(tmp_path, network={"workers": 4}, failures={"w3": "4 s"}, algorithms=["asgd"])
    expected = "ASGD is limited by compute: its workers rarely wait. Also, w3 is down for 80% of the time."
    assert describe_bottleneck(comparison, "asgd") == expected


def test_worker_that_is_not_sampled_has_not_stalled(tmp_path):
    """Ten rounds of one worker cannot reach all of twelve."""
    algorithms = [{"fedavg": {"fraction": 0.08, "local_steps": 2, "timeout": "0.3 s"}}]
    horizon = {"time": "2 s", "evaluate_every": "1 s", "target": "100%"}
    failures = {"w4": {"joins": "1 s"}}
    comparison = compare(tmp_path, network={"workers": 12}, algorithms=algorithms, horizon=horizon, failures=failures)
    assert find_stalls(comparison.results) == {}
