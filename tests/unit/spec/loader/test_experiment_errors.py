"""Tests for experiment diagnostics: one message per error, in line order."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.loader.expand import expand
from testbed.spec.parsing.diagnostics import SpecError
from tests.support.small_experiment import CATALOGUE, FILE, collect_diagnostics, load, load_experiment


@pytest.mark.parametrize(
    ("old", "new", "start", "expected"),
    [
        (
            "10 Mbit/s",
            "10 Mbt/s",
            "4: network.links.bandwidth: ",
            'unknown unit in "10 Mbt/s"; did you mean "Mbit/s"?',
        ),
        ("digits", "digit", "5: workload.data: ", '"digit" is not a dataset; did you mean "digits"?'),
        ("mlp", "mpl", "5: workload.model: ", '"mpl" is not a model; did you mean "mlp"?'),
        ("0.1}", "0.1, partition: idd}", "5: workload.partition: ", 'did you mean "iid"?'),
        ("batch_size: 32", "batch_size: 0", "5: workload.batch_size: ", "must be at least 1, got 0."),
        (
            "batch_size: 32",
            'batch_size: "32"',
            "5: workload.batch_size: ",
            'unexpected string "32"; remove the quotes: 32.',
        ),
        ("batch_size: 32", "batch_size: 1.5", "5: workload.batch_size: ", "expected an integer, got 1.5."),
        ("batch_size: 32", "batch_size: true", "5: workload.batch_size: ", "expected an integer, got true."),
        ("batch_size: 32", "bach_size: 32", "5: workload.bach_size: ", 'not a known key; did you mean "batch_size"?'),
        ("lr: 0.1", "lr: 0", "5: workload.lr: ", "must be greater than 0, got 0."),
        ("lr: 0.1", "lr: .inf", "5: workload.lr: ", "expected a finite number, got inf."),
        ("0.1}", "0.1, momentum: 1}", "5: workload.momentum: ", "must be less than 1, got 1."),
        (
            "40 ms",
            "40",
            "6: compute.step: ",
            '40 has no unit; expected a duration such as "20 ms".',
        ),
        ("40 ms", "0 ms", "6: compute.step: ", 'expected a step time of at least 1 us, got "0 ms".'),
        ("40 ms", "40 kB", "6: compute.step: ", '"40 kB" is a size; expected a duration such as "20 ms".'),
        (
            "40 ms}",
            "40 ms, slowdown: [1]}",
            "6: compute.slowdown: ",
            'expected one factor per worker (2), got 1; to slow down selected workers, use e.g. "{w3: 2}".',
        ),
        ("40 ms}", "40 ms, slowdown: {w3: 2}}", "6: compute.slowdown.w3: ", '"w3" is not a worker'),
        (
            "40 ms}",
            "40 ms, slowdown: [1, 0]}",
            "6: compute.slowdown[1]: ",
            "expected a slowdown factor from 0.001 to 1000000 (2 means half speed), got 0.",
        ),
        (
            "40 ms}",
            "40 ms, jitter: {lognorm: 1}}",
            "6: compute.jitter.lognorm: ",
            'did you mean "lognormal"?',
        ),
        (
            "40 ms}",
            "40 ms, jitter: big}",
            "6: compute.jitter: ",
            'expected "none" or a distribution such as {lognormal: 0.1}, got "big".',
        ),
        ("40 ms}", "40 ms, jitter: {pareto: 1}}", "6: compute.jitter.pareto: ", "must be at least 1.05, got 1."),
        (
            "40 ms}",
            "40 ms, jitter: {pareto: 2, lognormal: 1}}",
            "6: compute.jitter: ",
            "expected exactly one distribution: {lognormal: 0.1}, {pareto: 2} or {trace: ./steps.csv}.",
        ),
        (
            "40 ms}",
            "40 ms, jitter: {}}",
            "6: compute.jitter: ",
            "expected exactly one distribution: {lognormal: 0.1}, {pareto: 2} or {trace: ./steps.csv}.",
        ),
        (
            "40 ms}",
            "40 ms, stragglers: {slowdown: 5, on: 10, off: 60 s}}",
            "6: compute.stragglers.on: ",
            '10 has no unit; expected a duration such as "20 ms".',
        ),
        (
            "40 ms}",
            "40 ms, stragglers: {slowdown: -5, on: 10 s, off: 60 s}}",
            "6: compute.stragglers.slowdown: ",
            "expected a slowdown factor from 0.001 to 1000000 (2 means half speed), got -5.",
        ),
        (
            "40 ms}",
            "40 ms, stragglers: {slowdown: 5, on: 10 s}}",
            "6: compute.stragglers.off: ",
            'missing required key; use e.g. "off: 60 s".',
        ),
        (
            "40 ms}",
            "40 ms, stragglers: {slowdown: 5, on: 0 s, off: 1 s}}",
            "6: compute.stragglers.on: ",
            'must be at least 0.001, got "0 s".',
        ),
        (
            "40 ms}",
            "40 ms, stragglers: 5}",
            "6: compute.stragglers: ",
            "expected a mapping such as {slowdown: 5, on: 10 s, off: 60 s}, got 5.",
        ),
        (
            "40 ms}",
            "40 ms, changes: [{at: 1 s, worker: w3, slowdown: 4}]}",
            "6: compute.changes[0].worker: ",
            '"w3" is not a worker. Choices: w1, w2.',
        ),
        (
            "40 ms}",
            "40 ms, changes: [{at: 1 s, worker: w1, slowdown: 0}]}",
            "6: compute.changes[0].slowdown: ",
            "expected a slowdown factor from 0.001 to 1000000 (2 means half speed), got 0.",
        ),
        (
            "40 ms}",
            "40 ms, changes: [{at: 1, worker: w1, slowdown: 4}]}",
            "6: compute.changes[0].at: ",
            '1 has no unit; expected a duration such as "20 ms".',
        ),
        (
            "40 ms}",
            "40 ms, changes: [{at: 1 s, worker: w1}]}",
            "6: compute.changes[0].slowdown: ",
            'missing required key; use e.g. "slowdown: 4".',
        ),
        (
            "40 ms}",
            "40 ms, changes: {at: 1 s, worker: w1, slowdown: 4}}",
            "6: compute.changes: ",
            "expected a list such as [first, second], got a mapping.",
        ),
        ("40 ms", "{base: 10 ms}", "6: compute.step.sample: ", 'missing required key; use e.g. "sample: 1 ms".'),
        (
            "40 ms",
            "{base: 10 ms, sample: 1}",
            "6: compute.step.sample: ",
            '1 has no unit; expected a duration such as "20 ms".',
        ),
        ("40 ms", "{base: -1 ms, sample: 1 ms}", "6: compute.step.base: ", 'must not be negative, got "-1 ms".'),
        ("[ssgd]", "[sgd]", "7: algorithms[0]: ", '"sgd" is not an algorithm; did you mean "ssgd"?'),
        ("[ssgd]", '["ss\\ngd"]', "7: algorithms[0]: ", r'"ss\ngd" is not an algorithm'),
        ("[ssgd]", "[]", "7: algorithms: ", "expected a list of algorithms such as [ssgd, fedavg], got an empty list."),
        (
            "[ssgd]",
            "[ssgd, ssgd]",
            "7: algorithms[1]: ",
            'duplicate label "ssgd"; set a unique one, e.g. {use: ssgd, label: ssgd-2}.',
        ),
        (
            "[ssgd]",
            "[{use: ssgd, label: a/b}]",
            "7: algorithms[0].label: ",
            'invalid label "a/b"; use up to 64 letters, digits, ".", "_" and "-", and start with a letter or a digit.',
        ),
        ("[ssgd]", "[{ssgd: {x: 1}}]", "7: algorithms[0].ssgd.x: ", '"x" is not a hyperparameter.'),
        (
            "[ssgd]",
            "[{fedavg: 3}]",
            "7: algorithms[0].fedavg: ",
            'expected a mapping, got 3; use a name with optional hyperparameters, e.g. "fedavg: {local_steps: 10}".',
        ),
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
            'unexpected string "3"; remove the quotes: 3.',
        ),
        (
            "[ssgd]",
            "[{fedavg: {local_steps: -1}}]",
            "7: algorithms[0].fedavg.local_steps: ",
            "must be at least 0, got -1.",
        ),
        ("[ssgd]", "[{fedavg: {fraction: 2}}]", "7: algorithms[0].fedavg.fraction: ", "must be at most 1, got 2."),
        (
            "[ssgd]",
            "[{fedavg: {warm: 1}}]",
            "7: algorithms[0].fedavg.warm: ",
            "expected true or false, got 1.",
        ),
        (
            "[ssgd]",
            "[{fedavg: {groups: [1, a]}}]",
            "7: algorithms[0].fedavg.groups[1]: ",
            'expected an integer, got "a".',
        ),
        ("[ssgd]", "[{fedavg: {local_steps: 13}}]", "7: algorithms[0].fedavg: ", "bring bad luck"),
        ("[1]", "[1, 1]", "8: seeds[1]: ", "duplicate seed 1."),
        ("[1]", "[1, -1]", "8: seeds[1]: ", 'invalid seed -1; use non-negative integers, e.g. "[1, 2]" or "1..3".'),
        ("[1]", "3..1", "8: seeds: ", 'expected a range of 1 to 10000 seeds such as "1..3", got "3..1".'),
        (
            "[1]",
            "1..99999999999",
            "8: seeds: ",
            'expected a range of 1 to 10000 seeds such as "1..3", got "1..99999999999".',
        ),
        (
            "[1]",
            "[]",
            "8: seeds: ",
            'at least one seed is required; use non-negative integers, e.g. "[1, 2]" or "1..3".',
        ),
        ("[1]", str(2**63), "8: seeds: ", "must be at most 9223372036854775807, got 9223372036854775808."),
        ("[1]", str(list(range(10_001))), "8: seeds: ", "expected at most 10000 seeds, got 10001."),
        (
            "[ssgd]",
            "[{fedavg: {local_steps: 150001}}]",
            "9: horizon.time: ",
            "60 s is too short for a round of fedavg (150,001 steps, 6000.04 s); increase the time",
        ),
        (
            "evaluate_every: 2 s",
            "evaluate_every: 5 us",
            "9: horizon.evaluate_every: ",
            "5e-06 s gives more than 10,000,000 evaluations in 60 s; use at least 6e-06 s.",
        ),
        ("60 s", "1e300 s", "9: horizon.time: ", "must be at most 9e+09 s, got 1e+300 s."),
        (
            "evaluate_every: 2 s",
            "evaluate_every: 2 min",
            "9: horizon.evaluate_every: ",
            "must not exceed horizon.time (60 s), got 120 s.",
        ),
        ("10 ms}", "10 ms}\n  tcp: {streams: 0}", "5: network.tcp.streams: ", "must be at least 1, got 0."),
        ("10 ms}", "10 ms}\n  tcp: {streams: 65}", "5: network.tcp.streams: ", "must be at most 64, got 65."),
        ("80%", "80%, rounds: 0", "9: horizon.rounds: ", "must be at least 1, got 0."),
        ("80%", "80%, samples: 0", "9: horizon.samples: ", "must be at least 1, got 0."),
        ("80%", "80%, rounds: 2.5", "9: horizon.rounds: ", "expected an integer, got 2.5."),
        ("80%", "80", "9: horizon.target: ", '80 has no unit; expected a percentage such as "80%".'),
        (
            "80%}",
            "80%}\nengine: vitual",
            "10: engine: ",
            '"vitual" is not a valid value; did you mean "virtual"?',
        ),
        ("80%}", "80%}\nsim: {slow_strat: true}", "10: sim.slow_strat: ", 'did you mean "slow_start"?'),
        ("80%}", "80%}\nsim: {slow_start: 1}", "10: sim.slow_start: ", "expected true or false, got 1."),
        ("80%}", "80%}\nsim:", "10: sim: ", 'missing value; use e.g. "sim: {slow_start: false}".'),
        (
            "80%}",
            "80%}\nfailures: {w11: 1 s}",
            "10: failures.w11: ",
            '"w11" is not a participating host; did you mean "w1"?',
        ),
        (
            "80%}",
            "80%}\nfailures: {w2: 1}",
            "10: failures.w2: ",
            '1 has no unit; expected a duration such as "20 ms".',
        ),
        (
            "80%}",
            "80%}\nfailures: {w2: 0 s}",
            "10: failures.w2: ",
            "must be greater than 0 s and less than horizon.time (60 s), got 0 s.",
        ),
        (
            "80%}",
            "80%}\nfailures: {w2: 1 min}",
            "10: failures.w2: ",
            "must be greater than 0 s and less than horizon.time (60 s), got 60 s.",
        ),
        (
            "80%}",
            "80%}\nfailures: [w2]",
            "10: failures: ",
            "expected a mapping of hosts to times such as {w3: 30 s}, got a list.",
        ),
        ("10 ms}\n", "10 ms}\n  roles: {moniter: w1}\n", "5: network.roles.moniter: ", 'did you mean "monitor"?'),
        ("10 ms}\n", "10 ms}\n  roles: {gg: w7}\n", "5: network.roles.gg: ", '"w7" is not a host of this network'),
        ("80%}", "80%}\nname: a b", "10: name: ", 'invalid experiment name "a b"'),
        ("80%}", "80%}\nname: 7", "10: name: ", 'expected a string, got 7; quote it: "7".'),
        ("80%}", "80%}\nsede: 7", "10: sede: ", '"sede" is not a known key; did you mean "seeds"?'),
        ("80%}", "80%}\nseeds: 7", "10: seeds: ", "duplicate key, first defined on line 8"),
        (
            "compute: {step: 40 ms}\n",
            "",
            "1: compute: ",
            'missing required key; use e.g. "compute: {step: 40 ms}".',
        ),
        (
            "compute: {step: 40 ms}",
            "compute: fast",
            "6: compute: ",
            'expected a mapping such as {step: 40 ms}, got "fast".',
        ),
        ("compute: {step: 40 ms}", "compute:", "6: compute: ", 'missing value; use e.g. "compute: {step: 40 ms}".'),
    ],
)
def test_reports_one_message_per_error(tmp_path: Path, old: str, new: str, start: str, expected: str) -> None:
    assert old in FILE
    (message,) = collect_diagnostics(tmp_path, FILE.replace(old, new, 1))
    assert message.startswith(f"small.yaml:{start}")
    assert expected in message


def test_parameter_server_algorithm_requires_server(tmp_path: Path) -> None:
    text = "network: {sites: {here: {hosts: [w1, w2]}}}\n" + FILE[FILE.index("workload") :]
    (message,) = collect_diagnostics(tmp_path, text.replace("[ssgd]", "[gossip, ssgd]"))
    assert message.startswith('small.yaml:4: algorithms[1]: "ssgd" requires a parameter server')
    assert load(tmp_path, text.replace("[ssgd]", "[gossip]")).network.network.server is None


def test_reports_all_errors_in_line_order(tmp_path: Path) -> None:
    text = FILE.replace("80%", "80").replace("10 Mbit/s", "10").replace("[ssgd]", "[sgd, {fedavg: {a: 1, b: 2}}]")
    text = text.replace("lr: 0.1", "lr: -1, lr: 3") + "[1]: 2\n"
    lines = [message.split(" ")[0] for message in collect_diagnostics(tmp_path, text)]
    assert lines[:3] == ["small.yaml:4:", "small.yaml:5:", "small.yaml:5:"]
    assert lines[3:] == ["small.yaml:7:", "small.yaml:7:", "small.yaml:7:", "small.yaml:9:", "small.yaml:10:"]


def test_referenced_file_errors_come_last(tmp_path: Path) -> None:
    (tmp_path / "mine.yaml").write_text("preset: star\nworkers: x\nlinks: {bandwidth: 1 Mbit/s, delay: 1 ms}\n")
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
        ("", "expected a mapping with the keys network, workload, compute, algorithms, horizon, got an empty value."),
        (
            "# only a comment\n",
            "expected a mapping with the keys network, workload, compute, algorithms, horizon, got an empty value.",
        ),
        ("- 1\n", "expected a mapping with the keys network, workload, compute, algorithms, horizon, got a list."),
        ("hello", 'expected a mapping with the keys network, workload, compute, algorithms, horizon, got "hello".'),
    ],
)
def test_rejects_non_mapping_document(tmp_path: Path, text: str, expected: str) -> None:
    (message,) = collect_diagnostics(tmp_path, text)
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
    root = tmp_path_factory.mktemp("odd")
    try:
        expand(load(root, "\n".join(lines)))
    except SpecError as error:
        assert all(message.file.endswith("small.yaml") and message.line for message in error.diagnostics)
