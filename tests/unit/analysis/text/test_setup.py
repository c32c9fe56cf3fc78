"""The phrases with which the paper and the report describe settings."""

from dataclasses import replace

import pytest

from testbed.analysis.comparison import Comparison, summarise_sweep
from testbed.analysis.report.settings import list_settings
from testbed.analysis.text.caption import describe_setup
from testbed.analysis.text.setup import format_setup
from testbed.network.dynamics import Event
from testbed.record import load_results
from testbed.runner.loading import read_experiment
from testbed.spec.run import Failure
from tests.support.result_factory import FakeRun

LINK = (("s", "w1"),)
PAUSE = Failure(host="w1", time=5.0, duration=60.0, kind="pause")


@pytest.fixture
def results(tmp_path):
    FakeRun("fedavg", 1, [(10.0, 0.9)]).write(tmp_path)
    return load_results(tmp_path, "demo")


def change(results, **fields):
    return replace(results, specs={key: replace(run, **fields) for key, run in results.specs.items()})


@pytest.mark.parametrize(
    ("fields", "sentences"),
    [
        ({"failures": (PAUSE,)}, "Host w1 pauses at 5 s for 60 s"),
        (
            {"failures": (PAUSE,), "events": (Event("moment", LINK, {"at": 2.0, "loss": 1.0, "lasts": 3.0}),)},
            "The link between s and w1 is cut at 2 s for 3 s. Host w1 pauses at 5 s for 60 s",
        ),
        (
            {"events": (Event("trace", LINK, {}, series=dict.fromkeys(("delay", "jitter", "loss"), ((0.0, 0.1),))),)},
            "A trace sets the delay, jitter and loss of the link between s and w1",
        ),
    ],
)
def test_each_change_has_its_own_sentence(results, fields, sentences):
    assert f" ms. {sentences}. Times are measured" in format_setup(change(results, **fields))


def test_step_time_is_in_milliseconds(results):
    assert " 40 ms per step" in format_setup(results)  # FakeRun's step is 0.04 s


def test_sweep_gives_the_range_of_an_outage_that_some_configurations_have(results):
    configs = [results, change(results, failures=(PAUSE,)), change(results, failures=(replace(PAUSE, time=8.0),))]
    sweep = summarise_sweep("x", [({"case": str(index)}, item) for index, item in enumerate(configs)])
    text = format_setup(describe_setup(sweep, configs))
    assert ". In some configurations, host w1 pauses at 5\N{EN DASH}8 s for 60 s. " in text


PHRASES = [
    ([], "a bandwidth of 20 Mbit/s and a round-trip time to the server of 80 ms"),
    ([], "a batch size of 16 and a learning rate of 0.3"),
    ([], "a modelled time of 40 ms per step"),
    (["network.links.loss=0.5%"], "a packet loss of 0.5%"),
    (["network.connection_bandwidth=5000 kbit/s"], "a limit of 5 Mbit/s per connection"),
    (["network.processing={throughput: 100 MB/s}"], "hosts that process 800 Mbit/s"),
    (["network.processing={per_message: 0.002 s}"], "a cost of 2 ms per message"),
    (["network.mtu=9000"], "an MTU of 9000 bytes"),
    (["network.tcp={streams: 4, buffer: 2000 kB}"], "4 streams and 2 MB buffers"),
    (["network.events=[{every: 0.5 min, slowdown: [2, 5]}]"], "link becomes 2\N{EN DASH}5x slower every 30 s"),
    (["network.events=[{at: 2 s, site: hub, bandwidth: 500 kbit/s}]"], "set to a bandwidth of 0.5 Mbit/s at 2 s"),
    (["network.events=[{at: 2 s, site: hub, delay: 0.2 s, loss: 1%}]"], "a delay of 200 ms and a packet loss of 1%"),
    (["compute.step={base: 8 ms, sample: 2 ms}"], "40 ms per step (8 ms for any batch size)"),
    (["compute.slowdown=[1, 3]"], "a slowdown factor of 1\N{EN DASH}3"),
    (["compute.stragglers={slowdown: 5, on: 10 s, off: 60 s}"], "stragglers that are 5 times slower"),
    (["compute.aggregation=5000 MB/s"], "aggregation at 5 GB/s"),
    (["workload.momentum=0.9", "workload.weight_decay=0.001"], "a momentum of 0.9 and a weight decay of 0.001"),
    (["workload.clip=2"], "gradients clipped at 2"),
    (["workload.lr_drops={2 epochs: 0.1}"], f"a factor of 0.1 on the learning rate after {2 * 1438:,} samples"),
    (["workload.lr_warm_up=1 epoch"], "a warm-up over 1,438 samples"),
    (["workload.lr_cosine=5000"], "a cosine decay over 5,000 samples"),
    (["failures={w1: 0.1 min}"], "w1 crashes at 6 s"),
    (["failures={workers: {mttf: 1 min, mttr: 5 s}}"], "time to failure of 60 s and a mean time to repair of 5 s"),
    (["horizon.sustain=3"], "target must hold for 3 consecutive evaluations"),
    (["horizon.rounds=7"], "end after round 7"),
]
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 0.02 Gbit/s, delay: 0.04 s}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.3}
compute: {step: 0.04 s}
algorithms: [fedavg]
horizon: {time: 100 s, target: 80%}
"""


@pytest.mark.parametrize(("settings", "phrase"), PHRASES)
def test_paper_and_report_state_a_setting_with_its_number_and_unit(results, tmp_path, settings, phrase):
    (tmp_path / "demo.yaml").write_text(EXPERIMENT)
    (run,) = read_experiment(tmp_path / "demo.yaml", settings=settings).runs
    comparison = Comparison(replace(results, specs={("fedavg", 1): run}), caveats=())
    assert phrase in format_setup(comparison)
    assert any(phrase in line for lines in list_settings(comparison).values() for line in lines)
