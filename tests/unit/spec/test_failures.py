"""Tests for the `failures` section: scheduled outages, random churn and availability traces."""

from dataclasses import replace
from itertools import pairwise
from statistics import fmean, stdev

import pytest

import testbed as tb
from testbed.record.annotations.calibration import hash_settings
from testbed.record.spec_diff import diff_specs
from testbed.runner.programs import read_programs
from testbed.runner.validation.settings_checks import warn_about_ignored_settings
from testbed.scripting.experiment import parse_experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import Failure
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml

SITES = """network:
  sites: {cloud: {hosts: [server, idle]}, east: {hosts: [w1, w2]}, west: {hosts: [w3]}}
  links: [{between: [cloud, east], bandwidth: 10 Mbit/s, rtt: 2 ms},
    {between: [cloud, west], bandwidth: 10 Mbit/s, rtt: 2 ms}]
  server: server
  workers: [w1, w2, w3]
"""
REST = (
    "workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}\n"
    "compute: {step: 40 ms}\nalgorithms: [asgd, ssgd]\n"
)
CHURN = "{workers: {mttf: 6 s, mttr: 2 s, kind: silent}}"


@pytest.fixture
def load(tmp_path):
    def load(failures, time="100 s", extra="", network=SITES, trace=""):
        (tmp_path / "trace.csv").write_text(trace)
        horizon = f"horizon: {{time: {time}, evaluate_every: 10 s, target: 90%}}\n"
        (tmp_path / "e.yaml").write_text(f"failures: {failures}\n{network}{REST}{horizon}{extra}")
        return parse_experiment(tmp_path / "e.yaml")

    return load


def test_scheduled_outages(load):
    text = '{east: {at: 9 s, duration: 1 s, kind: silent}, "w3, server": 50 s, w1: [{joins: 2 s}, 70 s]}'
    assert load(text).runs[0].failures == (
        Failure("w1", 0, 2), Failure("w1", 9, 1, "silent"), Failure("w2", 9, 1, "silent"),
        Failure("server", 50), Failure("w3", 50), Failure("w1", 70),
    )  # fmt: skip


def test_overlapping_outages_are_joined(load):
    text = "{east: {at: 2 s, duration: 3 s, kind: pause}, w1: {at: 4 s, duration: 4 s, kind: silent}, w2: 5 s}"
    assert load(text).runs[0].failures == (Failure("w1", 2, 6, "silent"), Failure("w2", 2))


def test_churn_is_exponential(load):
    failures = [item for item in load(CHURN, "20000 s").runs[0].failures if item.host == "w2"]
    uptimes = [b.time - a.end for a, b in pairwise(failures)]
    for values, mean in ((uptimes, 6), ([item.duration for item in failures], 2)):
        assert min(values) > 0
        assert (fmean(values), stdev(values)) == pytest.approx((mean, mean), rel=0.1)  # 2,500 samples
    assert {item.kind for item in failures} == {"silent"}


def test_churn_depends_only_on_seed_and_host(load):
    def get_schedule(workers, time, seed=1):
        network = f"network: {{preset: star, workers: {workers}, links: {{bandwidth: 1 Mbit/s, rtt: 2 ms}}}}\n"
        both = "{workers: [{mttf: 6 s, mttr: 2 s, kind: pause}, {mttf: 9 s, mttr: 3 s}]}"
        first, second = load(both, time, f"seeds: [{seed}]", network).runs
        assert first.failures == second.failures
        return [item for item in first.failures if item.host != "w4" and item.time < 100]

    schedule = get_schedule(3, "100 s")
    assert schedule == get_schedule(4, "500 s") != get_schedule(3, "100 s", seed=2)
    assert len({item.time for item in schedule}) == len(schedule) > 20
    for host in ("w1", "w2", "w3"):
        assert all(a.end < b.time for a, b in pairwise(item for item in schedule if item.host == host))


def test_correlated_permanent_failure(load):
    first, second = load("{east: {mttf: 1 s, after: 50 s, correlated: true}}").runs[0].failures
    assert second == replace(first, host="w2") and first.time > 50 and first.duration is None


def test_seeds_are_pooled_and_mttf_can_be_swept(load):
    sweep = load(CHURN, extra="seeds: 1..2\nmatrix: {failures.workers.mttf: [never, 6 s, 12 s]}")
    never, _, fast, other_seed, slow, _ = (run for run in sweep.runs if run.algorithm.name == "asgd")
    assert never.failures == () and fast.failures != other_seed.failures
    assert slow.failures[0].time == pytest.approx(2 * fast.failures[0].time, abs=2e-3)
    assert diff_specs(fast, replace(other_seed, seed=1)) == []
    assert hash_settings(fast) == hash_settings(other_seed) != hash_settings(slow)
    assert diff_specs(fast, slow) == ["failures.mttf: 6 s -> 12 s"]
    assert read_spec_yaml(write_spec_yaml(fast)) == fast


def test_python_and_exec_agree_with_yaml(load, tmp_path):
    expected = load(CHURN).runs[0].failures
    assert read_programs(tmp_path / "e.yaml", 100)[0].failures == expected
    assert read_programs(tmp_path / "e.yaml", 900)[0].failures[-1].time > 800
    experiment = tb.Experiment(
        "e", network={"preset": "star", "workers": 3, "links": {"bandwidth": "1 Mbit/s", "rtt": "2 ms"}},
        workload={"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1}, compute={"step": "40 ms"},
        algorithms=["asgd"], horizon={"time": "100 s", "evaluate_every": "10 s", "target": "90%"},
        failures={("w1", "w2", "w3"): {"mttf": "6 s", "mttr": "2 s", "kind": "silent"}},
    )  # fmt: skip
    assert parse_experiment(experiment, "sim").runs[0].failures == expected


@pytest.mark.parametrize(
    ("trace", "keys"),
    [
        ("time,host,state\n0,w1,up\n5,w3,up\n20,w1,down\n25,w1,down\n30,w1,up\n45,w3,down\n", ""),
        ("t (ms);w1;w3\n0;1;0\n5000;1;1\n20000;0;1\n30000;1;\n45000;1;0\n", ""),
        ("node,start,end,state\nw1,20,30,down\nw3,0,5,down\nw3,45,,down\n", ""),
        ("row_id,node_state,node_id,start,end\n1,0,w1,20,30\n2,0,w3,0,5\n3,0,w3,45,\n", ""),
        ("host,failed_at,downtime\nw1,20,10\nw3,0,5\nw3,45,\n", ""),
        ("host,start,end\nw1,0,12\nw1,10,20\nw1,30,60\nw3,5,45\n", ", intervals: up"),
        ("when,vm,what,zone\n10:00,w1,add,a\n10:05,w3,add,a\n10:20,w1,remove,a\n10:30,w1,add,a\n10:45,w3,remove,a\n"
         "10:50,w1,remove,b\n".replace("10:", "2025-03-01 10:"),
         ", columns: {host: vm}, where: {zone: a}, speedup: 60"),
        ('[{"time": 0, "id": "w1", "online": true}, {"time": 5, "id": "w3", "online": true}, '
         '{"time": 20, "id": "w1", "online": false}, {"time": 30, "id": "w1", "online": true}, '
         '{"time": 45, "id": "w3", "online": false}]', ""),
    ],
)  # fmt: skip
def test_trace_layouts(load, trace, keys):
    sweep = load(f"{{workers: {{trace: trace.csv, kind: silent{keys}}}}}", trace=trace)
    expected = Failure("w3", 0, 5), Failure("w1", 20, 10, "silent"), Failure("w3", 45, None, "silent")
    assert sweep.runs[0].failures == expected
    assert "not in the trace, so always available: w2" in sweep.first.failures.imports[0]


def test_trace_machines_are_assigned_in_order(load):
    sweep = load("{east: {trace: trace.csv}}", trace="time,b,a,c\n1,1,1,1\n2,0,1,0\n3,1,0,1\n")
    assert sweep.runs[0].failures == (Failure("w1", 2, 1), Failure("w2", 3))
    assert "assigned in order: b to w1, a to w2\n  ignored machines: c" in sweep.first.failures.imports[0]
    sweep = load("{east: {trace: trace.csv}}", trace="time_s,up\n1,1\n7,0\n9,1\n")
    assert sweep.runs[0].failures == (Failure("w1", 7, 2), Failure("w2", 7, 2))


@pytest.mark.parametrize(
    ("failures", "trace", "message"),
    [
        ("{wokers: 1 s}", "", '"wokers" is not a participating host or a site; did you mean "workers"'),
        ("{w1: {at: 1 s, kind: silnt}}", "", 'failures.w1.kind: "silnt" is not a valid value; did you mean "silent"'),
        ("{w1: {mttr: 1 s}}", "", "failures.w1.mttf: missing required key"),
        ("{w1: {mtbf: 1 s}}", "", '"mtbf" is not a known key; did you mean "mttf"'),
        ("{w1: {at: 5 s, joins: 1 s}}", "", '"at" and "joins" belong to separate entries; use a list'),
        ("{w1: {joins: 100 s}}", "", "less than horizon.time (100 s)"),
        ("{w1: [{joins: 9 s}, 5 s]}", "", "failures.w1[1]: overlaps the outage from 0 s until 9 s"),
        ("{workers: {mttf: 2 ms, mttr: 2 ms}}", "", "about 75,000 outages in 100 s exceed the maximum"),
        ("{w1: {trace: none.csv}}", "", 'failures.w1.trace: no such file: "none.csv"'),
        ("{w1: {trace: trace.csv}}", "host,start,end\nw1,1,2\n", 'trace.csv:1: ambiguous intervals; add "intervals: d'),
        ("{w1: {trace: trace.csv}}", "time,state\n1,up\n2,gone\n", "trace.csv:3: expected a state such as up"),
        ("{w1: {trace: trace.csv}}", "time,mbps\n1,12\n2,40\n", "trace.csv:1: no column of states"),
        ("{w1: {trace: trace.csv, intervals: up}}", "start,end\n5,2\n", "trace.csv:2: the interval ends before it"),
    ],
)  # fmt: skip
def test_errors(load, failures, trace, message):
    with pytest.raises(SpecError) as error:
        load(failures, trace=trace)
    assert message in str(error.value)


@pytest.mark.parametrize(
    "trace",
    [
        "time,host,is_down\n0,w1,0\n10,w1,1\n25,w1,0\n",
        "time,host,Offline\n0,w1,false\n10,w1,true\n25,w1,false\n",
        "time,host,failed\n0,w1,no\n10,w1,yes\n25,w1,no\n",
        "time,preempted\n0,0\n10,1\n25,0\n",
        "time,host,offline\n10,w1,down\n25,w1,up\n",
        "host,down_at,up_at\nw1,10,25\n",
        ",time,w1\n0,0,True\n1,10,False\n2,25,True\n",
        "time,host,state\n5,W2,down\n10,W1,down\n25,W1,up\n",
    ],
)
def test_traces_of_one_outage(load, trace):
    assert load("{w1: {trace: trace.csv}}", trace=trace).runs[0].failures == (Failure("w1", 10, 15),)


@pytest.mark.parametrize(
    ("keys", "trace", "note"),
    [
        (", intervals: down", "time,host,state\n1,w1,down\n", '"intervals" is ignored'),
        ("", "time,site,state\n1,west,down\n", "these hosts fail together: w1, w2, w3"),
        ("", "time,host,state\n1,server,down\n", "none of the selected hosts has an outage"),
        ("", "time,host,state\n100,w1,down\n", 'add e.g. "speedup: 60"'),
    ],
)
def test_trace_notes(load, keys, trace, note):
    assert note in load(f"{{workers: {{trace: trace.csv{keys}}}}}", trace=trace).first.failures.imports[0]


@pytest.mark.parametrize(
    ("failures", "extra", "message"),
    [
        ("{mttf: 9 s, mttr: 1 s}", "", 'failures.mttf: needs the hosts to which it applies; use e.g. "workers: {mttf'),
        ("{w1: 1 s, failure_timeout: 2 s}", "", "failures.failure_timeout: is a top-level key"),
        ("{w1, w2: 1 s}", "", 'use quotes: "w1, w2"'),
        ("{workers: ./trace.csv}", "", 'use "{trace: ./trace.csv}"'),
        ("{w1: {join: 1 s}}", "", 'did you mean "joins"'),
        ("{w1: {mtbf: 1 s, kind: silent}}", "", 'did you mean "mttf"'),
        ("{w1: {at: 1 s, mttr: 1 s}}", "", 'use "duration"'),
        ("{w1: {at: 0 s, duration: 1 s}}", "", "{joins: 20 s}"),
        ("{}", "quorum: 2", '"algorithms: [{fedavg: {quorum: 2}}]"'),
        ("{}", "timeout: 2 s", 'set "failure_timeout"'),
        ("{}", "nat: true", 'belongs in "network"'),
    ],
)
def test_common_mistakes_get_one_message(load, failures, extra, message):
    with pytest.raises(SpecError) as error:
        load(failures, extra=extra)
    (line,) = str(error.value).splitlines()
    assert message in line


@pytest.mark.parametrize(
    ("failures", "extra", "message"),
    [
        ("{w1: 5 s}", "failure_timeout: 2 s", "failure_timeout is ignored"),
        (CHURN, "failure_timeout: 3 ms", "at most twice the RTT between some hosts (2 ms)"),
        (CHURN, "failure_timeout: 5 ms", None),
        (CHURN, "failure_timeout: 2 s\nmatrix: {failures.workers.mttf: [never, 1000 h, 6 s]}", None),
        ("{workers: {mttf: 1000 h}}", "", "no host fails"),
        ("{}", "sim: {model: flow}", "sim is ignored on the virtual engine"),
        ("{}", "sim: {model: flow}\nengine: sim", None),
        ("{}", "sim: {model: flow}\ntune: {lr: [0.1, 0.2]}", None),
    ],
)
def test_warnings(load, caplog, failures, extra, message):
    warn_about_ignored_settings(load(failures, extra=extra))
    assert [message in text for text in caplog.messages] == [True] if message else not caplog.messages
