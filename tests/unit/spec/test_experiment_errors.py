"""Tests for experiment diagnostics: one message per error, in line order."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.expand import expand
from testbed.spec.experiment import load_experiment
from testbed.spec.parsing.diagnostics import SpecError
from tests.support.small_experiment import CATALOGUE, FILE, faults, load


@pytest.mark.parametrize(
    ("old", "new", "start", "expected"),
    [
        (
            "10 Mbit/s",
            "10 Mbt/s",
            "4: network.links.rate: ",
            '"10 Mbt/s" is not a rate; did you mean "Mbit/s"?',
        ),
        ("digits", "digit", "5: workload.data: ", '"digit" is not a data set; did you mean "digits"?'),
        ("mlp", "mpl", "5: workload.model: ", '"mpl" is not a model; did you mean "mlp"?'),
        ("0.1}", "0.1, partition: idd}", "5: workload.partition: ", 'did you mean "iid"?'),
        ("batch: 32", "batch: 0", "5: workload.batch: ", "0 must be 1 or more."),
        ("batch: 32", 'batch: "32"', "5: workload.batch: ", '"32" is text; write it without quotes: 32.'),
        ("batch: 32", "batch: 1.5", "5: workload.batch: ", "1.5 is not a whole number."),
        ("batch: 32", "batch: true", "5: workload.batch: ", "true is not a whole number."),
        ("batch: 32", "bach: 32", "5: workload.bach: ", '"bach" is not a known key; did you mean "batch"?'),
        ("lr: 0.1", "lr: 0", "5: workload.lr: ", "0 must be more than 0."),
        ("lr: 0.1", "lr: .inf", "5: workload.lr: ", "inf is not a finite number."),
        ("0.1}", "0.1, momentum: 1}", "5: workload.momentum: ", "1 must be less than 1."),
        (
            "40 ms",
            "40",
            "6: compute.step: ",
            '40 has no unit, so it is not a duration. Write it like "20 ms".',
        ),
        ("40 ms", "0 ms", "6: compute.step: ", "is too short for a step; write 1 us or more"),
        ("40 ms", "40 kB", "6: compute.step: ", '"40 kB" is a size, not a duration.'),
        ("40 ms}", "40 ms, slowdown: [1]}", "6: compute.slowdown: ", "has 1 for 2 workers"),
        ("40 ms}", "40 ms, slowdown: {w3: 2}}", "6: compute.slowdown.w3: ", '"w3" is not a worker'),
        ("40 ms}", "40 ms, slowdown: [1, 0]}", "6: compute.slowdown[1]: ", "0 is out of range"),
        (
            "40 ms}",
            "40 ms, jitter: {lognorm: 1}}",
            "6: compute.jitter.lognorm: ",
            'did you mean "lognormal"?',
        ),
        ("40 ms}", "40 ms, jitter: big}", "6: compute.jitter: ", '"big" is not a jitter'),
        ("40 ms}", "40 ms, jitter: {pareto: 1}}", "6: compute.jitter.pareto: ", "1 must be 1.05 or more."),
        (
            "40 ms}",
            "40 ms, jitter: {pareto: 2, lognormal: 1}}",
            "6: compute.jitter: ",
            "must name one distribution; write",
        ),
        ("40 ms}", "40 ms, jitter: {}}", "6: compute.jitter: ", "must name one distribution; write"),
        (
            "40 ms}",
            "40 ms, stragglers: {slow: 5, on: 10, off: 60 s}}",
            "6: compute.stragglers.on: ",
            "10 has no unit, so it is not a duration.",
        ),
        (
            "40 ms}",
            "40 ms, stragglers: {slow: -5, on: 10 s, off: 60 s}}",
            "6: compute.stragglers.slow: ",
            "-5 is out of range; write 0.001 to 1000000",
        ),
        (
            "40 ms}",
            "40 ms, stragglers: {slow: 5, on: 10 s}}",
            "6: compute.stragglers.off: ",
            'is missing; write it like "off: 60 s".',
        ),
        (
            "40 ms}",
            "40 ms, stragglers: {slow: 5, on: 0 s, off: 1 s}}",
            "6: compute.stragglers.on: ",
            "must be 0.001 or more",
        ),
        (
            "40 ms}",
            "40 ms, stragglers: 5}",
            "6: compute.stragglers: ",
            "5 is not a mapping; write it like {slow: 5, on: 10 s, off: 60 s}.",
        ),
        (
            "40 ms}",
            "40 ms, changes: [{at: 1 s, worker: w3, slow: 4}]}",
            "6: compute.changes[0].worker: ",
            '"w3" is not a worker. Known: w1, w2.',
        ),
        (
            "40 ms}",
            "40 ms, changes: [{at: 1 s, worker: w1, slow: 0}]}",
            "6: compute.changes[0].slow: ",
            "0 is out of range",
        ),
        (
            "40 ms}",
            "40 ms, changes: [{at: 1, worker: w1, slow: 4}]}",
            "6: compute.changes[0].at: ",
            "1 has no unit, so it is not a duration.",
        ),
        (
            "40 ms}",
            "40 ms, changes: [{at: 1 s, worker: w1}]}",
            "6: compute.changes[0].slow: ",
            'is missing; write it like "slow: 4".',
        ),
        (
            "40 ms}",
            "40 ms, changes: {at: 1 s, worker: w1, slow: 4}}",
            "6: compute.changes: ",
            "a mapping is not a list; write it like",
        ),
        ("40 ms", "{base: 10 ms}", "6: compute.step.sample: ", 'is missing; write it like "sample: 1 ms".'),
        ("40 ms", "{base: 10 ms, sample: 1}", "6: compute.step.sample: ", "1 has no unit, so it is not a duration."),
        ("40 ms", "{base: -1 ms, sample: 1 ms}", "6: compute.step.base: ", '"-1 ms" is negative.'),
        ("[ssgd]", "[sgd]", "7: algorithms[0]: ", '"sgd" is not an algorithm; did you mean "ssgd"?'),
        ("[ssgd]", '["ss\\ngd"]', "7: algorithms[0]: ", r'"ss\ngd" is not an algorithm'),
        ("[ssgd]", "[]", "7: algorithms: ", "is not a list of algorithms"),
        ("[ssgd]", "[ssgd, ssgd]", "7: algorithms[1]: ", 'the label "ssgd" is already used'),
        ("[ssgd]", "[{use: ssgd, label: a/b}]", "7: algorithms[0].label: ", '"a/b" cannot name a folder'),
        ("[ssgd]", "[{ssgd: {x: 1}}]", "7: algorithms[0].ssgd.x: ", '"x" is not a hyper-parameter'),
        ("[ssgd]", "[{fedavg: 3}]", "7: algorithms[0].fedavg: ", "3 is not a mapping of settings"),
        (
            "[ssgd]",
            "[{fedavg: {local_step: 3}}]",
            "7: algorithms[0].fedavg.local_step: ",
            'mean "local_steps"?',
        ),
        (
            "[ssgd]",
            '[{fedavg: {local_steps: "3"}}]',
            "7: algorithms[0].fedavg.local_steps: ",
            "without quotes: 3",
        ),
        (
            "[ssgd]",
            "[{fedavg: {local_steps: -1}}]",
            "7: algorithms[0].fedavg.local_steps: ",
            "must be 0 or more",
        ),
        ("[ssgd]", "[{fedavg: {fraction: 2}}]", "7: algorithms[0].fedavg.fraction: ", "2 must be 1 or less"),
        (
            "[ssgd]",
            "[{fedavg: {warm: 1}}]",
            "7: algorithms[0].fedavg.warm: ",
            "1 is not a boolean; write true or false",
        ),
        (
            "[ssgd]",
            "[{fedavg: {groups: [1, a]}}]",
            "7: algorithms[0].fedavg.groups[1]: ",
            "not a whole number",
        ),
        ("[ssgd]", "[{fedavg: {local_steps: 13}}]", "7: algorithms[0].fedavg: ", "bring bad luck"),
        ("[1]", "[1, 1]", "8: seeds[1]: ", "seed 1 is listed twice"),
        ("[1]", "[1, -1]", "8: seeds[1]: ", "-1 is not a seed"),
        ("[1]", "3..1", "8: seeds: ", '"3..1" is not a range'),
        ("[1]", "1..99999999999", "8: seeds: ", "is not a range of 1 to 10000 seeds"),
        ("[1]", "[]", "8: seeds: ", "has no seeds"),
        ("[1]", str(2**63), "8: seeds: ", "9223372036854775808 is too large for a seed; write 9223372036854775807 or"),
        ("[1]", str(list(range(10_001))), "8: seeds: ", "has too many seeds: 10001; write 10000 or fewer"),
        (
            "[ssgd]",
            "[{fedavg: {local_steps: 150001}}]",
            "9: horizon.time: ",
            "60 s is too short for a round of fedavg, whose 150,001 local steps take 6000.04 s; write",
        ),
        (
            "evaluate_every: 2 s",
            "evaluate_every: 5 us",
            "9: horizon.evaluate_every: ",
            "5e-06 s means more than 10,000,000 evaluations in 60 s; write 6e-06 s or more.",
        ),
        ("60 s", "1e300 s", "9: horizon.time: ", "1e+300 s is longer than any run; write 9e+09 s or less."),
        (
            "evaluate_every: 2 s",
            "evaluate_every: 2 min",
            "9: horizon.evaluate_every: ",
            "120 s is longer than",
        ),
        ("10 ms}", "10 ms}\n  tcp: {streams: 0}", "5: network.tcp.streams: ", "0 must be 1 or more."),
        ("10 ms}", "10 ms}\n  tcp: {streams: 65}", "5: network.tcp.streams: ", "65 must be 64 or less."),
        ("80 %", "80 %, rounds: 0", "9: horizon.rounds: ", "0 must be 1 or more."),
        ("80 %", "80 %, samples: 0", "9: horizon.samples: ", "0 must be 1 or more."),
        ("80 %", "80 %, rounds: 2.5", "9: horizon.rounds: ", "2.5 is not a whole number."),
        ("80 %", "0.8", "9: horizon.target: ", '0.8 has no unit. Write "80 %"'),
        (
            "80 %}",
            "80 %}\nengine: vitual",
            "10: engine: ",
            '"vitual" is not a valid value; did you mean "virtual"?',
        ),
        ("80 %}", "80 %}\nsim: {slow_strat: true}", "10: sim.slow_strat: ", 'did you mean "slow_start"?'),
        ("80 %}", "80 %}\nsim: {slow_start: 1}", "10: sim.slow_start: ", "1 is not a boolean; write true or false."),
        ("80 %}", "80 %}\nsim:", "10: sim: ", 'has no value; write it like "sim: {slow_start: false}".'),
        ("80 %}", "80 %}\nfailures: {w11: 1 s}", "10: failures.w11: ", 'takes part; did you mean "w1"?'),
        ("80 %}", "80 %}\nfailures: {w2: 1}", "10: failures.w2: ", "1 has no unit, so it is not a duration."),
        ("80 %}", "80 %}\nfailures: {w2: 0 s}", "10: failures.w2: ", "0 s must be more than 0 s and less than 60 s"),
        ("80 %}", "80 %}\nfailures: {w2: 1 min}", "10: failures.w2: ", "60 s must be more than 0 s and less than 60 s"),
        ("80 %}", "80 %}\nfailures: [w2]", "10: failures: ", "write it like {w3: 30 s}."),
        ("10 ms}\n", "10 ms}\n  roles: {moniter: w1}\n", "5: network.roles.moniter: ", 'did you mean "monitor"?'),
        ("10 ms}\n", "10 ms}\n  roles: {gg: w7}\n", "5: network.roles.gg: ", '"w7" is not a host of this network'),
        ("80 %}", "80 %}\nname: a b", "10: name: ", '"a b" cannot name a folder'),
        ("80 %}", "80 %}\nname: 7", "10: name: ", '7 is not text; write it in quotes: "7".'),
        ("80 %}", "80 %}\nsede: 7", "10: sede: ", '"sede" is not a known key; did you mean "seeds"?'),
        ("80 %}", "80 %}\nseeds: 7", "10: seeds: ", "duplicate key, first defined on line 8"),
        (
            "compute: {step: 40 ms}\n",
            "",
            "1: compute: ",
            'is missing; write it like "compute: {step: 40 ms}".',
        ),
        (
            "compute: {step: 40 ms}",
            "compute: fast",
            "6: compute: ",
            '"fast" is not a mapping; write it like {step',
        ),
        ("compute: {step: 40 ms}", "compute:", "6: compute: ", "has no value; write it like"),
    ],
)
def test_reports_one_message_per_error(tmp_path: Path, old: str, new: str, start: str, expected: str) -> None:
    assert old in FILE
    (message,) = faults(tmp_path, FILE.replace(old, new, 1))
    assert message.startswith(f"small.yaml:{start}")
    assert expected in message


def test_parameter_server_algorithm_requires_server(tmp_path: Path) -> None:
    text = "network: {sites: {here: {hosts: [w1, w2]}}}\n" + FILE[FILE.index("workload") :]
    (message,) = faults(tmp_path, text.replace("[ssgd]", "[gossip, ssgd]"))
    assert message.startswith('small.yaml:4: algorithms[1]: "ssgd" requires a parameter server')
    assert load(tmp_path, text.replace("[ssgd]", "[gossip]")).network.network.server is None


def test_reports_all_errors_in_line_order(tmp_path: Path) -> None:
    text = FILE.replace("80 %", "80").replace("10 Mbit/s", "10").replace("[ssgd]", "[sgd, {fedavg: {a: 1, b: 2}}]")
    text = text.replace("lr: 0.1", "lr: -1, lr: 3") + "[1]: 2\n"
    lines = [message.split(" ")[0] for message in faults(tmp_path, text)]
    assert lines[:3] == ["small.yaml:4:", "small.yaml:5:", "small.yaml:5:"]
    assert lines[3:] == ["small.yaml:7:", "small.yaml:7:", "small.yaml:7:", "small.yaml:9:", "small.yaml:10:"]


def test_referenced_file_errors_come_last(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text("preset: star\nworkers: x\nlinks: {rate: 1 Mbit/s, delay: 1 ms}\n")
    path = tmp_path / "small.yaml"
    path.write_text(f"network: mine\nengine: sin\n{FILE[FILE.index('workload') :]}")
    with pytest.raises(SpecError) as excinfo:
        load_experiment(path, CATALOGUE, [tmp_path])
    first, second = str(excinfo.value).splitlines()
    assert first.startswith(f"{path}:2: engine: ")
    assert second == f'{tmp_path}/mine.yaml:2: workers: expected an integer, got "x".'


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "is empty; write the keys network, workload"),
        ("# only a comment\n", "is empty"),
        ("- 1\n", "is a list, not a mapping"),
        ("hello", 'is "hello", not a mapping'),
    ],
)
def test_rejects_non_mapping_document(tmp_path: Path, text: str, expected: str) -> None:
    (message,) = faults(tmp_path, text)
    assert message.startswith("small.yaml:1: ")
    assert expected in message


def test_rejects_directory_and_missing_file(tmp_path: Path) -> None:
    with pytest.raises(SpecError, match="got a directory"):
        load_experiment(tmp_path, CATALOGUE)
    with pytest.raises(SpecError, match="no such file"):
        load_experiment(tmp_path / "absent.yaml", CATALOGUE)


@given(st.data())
def test_fuzzed_values_raise_only_spec_error(tmp_path_factory: pytest.TempPathFactory, data: st.DataObject) -> None:
    replacements = [
        "~",
        "[]",
        "{}",
        "[[1]]",
        "{a: {b: 1}}",
        "-1",
        "1e400",
        ".nan",
        "{}{",
        "true",
        "'{x}'",
        "!!binary aaa",
        "0",
    ]
    lines = FILE.splitlines()
    index = data.draw(st.integers(0, len(lines) - 1))
    key, colon, value = lines[index].partition(data.draw(st.sampled_from([": ", ", ", ":"])))
    lines[index] = key + colon + data.draw(st.sampled_from([*replacements, value + " x"]))
    folder = tmp_path_factory.mktemp("odd")
    try:
        expand(load(folder, "\n".join(lines)))
    except SpecError as error:
        assert all(message.file.endswith("small.yaml") and message.line for message in error.diagnostics)
