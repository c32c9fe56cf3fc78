"""The sentences of a paper's paragraph on outages and changes of links."""

from dataclasses import replace

import pytest

from testbed.analysis.comparison import summarise_sweep
from testbed.analysis.text.caption import describe_setup
from testbed.analysis.text.setup import format_setup
from testbed.network.dynamics import Event
from testbed.record import load_results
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


def test_sweep_gives_the_range_of_an_outage_that_some_configurations_have(results):
    configs = [results, change(results, failures=(PAUSE,)), change(results, failures=(replace(PAUSE, time=8.0),))]
    sweep = summarise_sweep("x", [({"case": str(index)}, item) for index, item in enumerate(configs)])
    text = format_setup(describe_setup(sweep, configs))
    assert ". In some configurations, host w1 pauses at 5\N{EN DASH}8 s for 60 s. " in text
