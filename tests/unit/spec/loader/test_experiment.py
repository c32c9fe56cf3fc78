"""Tests for experiment parsing, expansion and spec.yaml round trips."""

from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from testbed.network.model import Channel, Link, Site
from testbed.runner.loading import read_experiment
from testbed.spec.loader.expand import expand
from testbed.spec.loader.experiment_name import derive_name
from testbed.spec.loader.sweep import parse_sweep
from testbed.spec.network.links import build_channel
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.yaml_loader import Document, parse_yaml
from testbed.spec.run import AlgorithmConfig, Compute, Failure, FlowModel, Jitter, RunSpec, SpeedChange, Stragglers
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from tests.support.small_experiment import CATALOGUE, FILE, ROOT, collect_diagnostics, load, load_experiment


def test_quickstart() -> None:
    experiment = load_experiment(ROOT / "experiments" / "quickstart.yaml", CATALOGUE)
    network = experiment.network.network
    assert experiment.name == "quickstart"
    assert len(network.workers) == 8
    rates = [link.forward.rate or 0 for link in network.links]
    assert (min(rates), max(rates)) == (10e6, 100e6)
    assert min(link.rtt for link in network.links) == pytest.approx(0.02)
    assert max(link.rtt for link in network.links) == pytest.approx(0.2)
    assert len(expand(experiment)) == len(experiment.algorithms) * len(experiment.seeds)


def test_defaults(tmp_path: Path) -> None:
    experiment = load(tmp_path)
    assert experiment.name == "small"
    assert experiment.engine == "virtual"
    assert expand(experiment)[0].failures == ()
    assert expand(experiment)[0].sim == FlowModel(slow_start=True)
    assert experiment.workload.momentum == 0 and experiment.workload.partition == "iid"
    assert experiment.compute.jitter == Jitter()
    assert experiment.network.tcp.congestion == "cubic"


@pytest.mark.parametrize(
    ("file", "name"),
    [
        ("small", "small"),
        ("_draft", "_draft"),
        ("experiment copy (1)", "experiment-copy-1"),
        ("Kopie von Köln", "Kopie-von-Koln"),
        ("a--b-", "a--b-"),  # already a valid name
    ],
)
def test_derives_name_from_file(file: str, name: str, tmp_path: Path) -> None:
    (tmp_path / f"{file}.yaml").write_text(FILE)
    assert load_experiment(tmp_path / f"{file}.yaml", CATALOGUE).name == name


def test_rejects_label_with_leading_underscore(tmp_path: Path) -> None:
    """Matplotlib omits such labels from legends."""
    (message,) = collect_diagnostics(tmp_path, FILE.replace("[ssgd]", "[{use: ssgd, label: _draft}]"))
    assert message.endswith('invalid label "_draft"; use up to 64 letters, digits, ".", "_" and "-", and start '
                          "with a letter or a digit.")  # fmt: skip


@pytest.mark.parametrize("file", ["+ +", "x" * 65, "(-)"])
def test_requires_name_if_file_name_is_unusable(file: str, tmp_path: Path) -> None:
    (tmp_path / f"{file}.yaml").write_text(FILE)
    with pytest.raises(SpecError, match=r'rename the file or add e.g. "name: first"'):
        load_experiment(tmp_path / f"{file}.yaml", CATALOGUE)
    (tmp_path / f"{file}.yaml").write_text(f"{FILE}\nname: first\n")
    assert load_experiment(tmp_path / f"{file}.yaml", CATALOGUE).name == "first"


def test_expands_seeds_and_algorithms(tmp_path: Path) -> None:
    text = FILE.replace("[ssgd]", "[ssgd, fedavg]").replace("[1]", "5..7")
    runs = expand(load(tmp_path, text))
    assert [(run.seed, run.algorithm.label) for run in runs] == [
        (5, "ssgd"), (5, "fedavg"), (6, "ssgd"), (6, "fedavg"), (7, "ssgd"), (7, "fedavg"),
    ]  # fmt: skip
    assert all(replace(run, seed=5, algorithm=runs[0].algorithm) == runs[0] for run in runs)
    assert runs[0].compute.slowdown == (1.0, 1.0)
    assert runs[0].compute.step == 0.04
    assert runs[0].horizon.target == 0.8


@pytest.mark.parametrize(
    ("source", "factors"),
    [("3", (3.0, 3.0)), ("[1, 2.5]", (1.0, 2.5)), ("{w2: 4}", (1.0, 4.0))],
)
def test_slowdown_syntax(tmp_path: Path, source: str, factors: tuple[float, ...]) -> None:
    text = FILE.replace("40 ms}", f"40 ms, slowdown: {source}}}")
    assert expand(load(tmp_path, text))[0].compute.slowdown == factors


def test_sorts_failures_by_time(tmp_path: Path) -> None:
    text = FILE + "failures: {w2: 30 s, w1: 30 s, server: 500 ms}\nengine: sim\nsim: {slow_start: false}\n"
    (run,) = expand(load(tmp_path, text))
    assert run.failures == (Failure("server", 0.5), Failure("w1", 30.0), Failure("w2", 30.0))
    assert (run.engine, run.sim) == ("sim", FlowModel(slow_start=False))
    assert read_spec_yaml(write_spec_yaml(run)) == run


def test_only_hosts_with_roles_can_fail(tmp_path: Path) -> None:
    network = "network: {sites: {here: {hosts: [s, w1, idle]}}, server: s, workers: [w1], roles: {gg: idle}}\n"
    text = network + FILE[FILE.index("workload") :] + "failures: {idle: 1 s}\n"
    assert expand(load(tmp_path, text))[0].failures == (Failure("idle", 1.0),)
    (message,) = collect_diagnostics(tmp_path, text.replace(", roles: {gg: idle}", ""))
    assert message.startswith('small.yaml:7: failures.idle: "idle" is not a participating host.')


def test_allows_unused_role(tmp_path: Path) -> None:
    text = FILE.replace("10 ms}\n", "10 ms}\n  roles: {gg: w2}\n")
    assert load(tmp_path, text).network.network.get_hosts("gg") == ("w2",)


def test_algorithm_entry_syntax(tmp_path: Path) -> None:
    entries = (
        "\n- ssgd\n- fedavg: {local_steps: 5, fraction: 1, groups: [1, 2], patience: null}"
        "\n- {use: fedavg, label: fedavg-50, local_steps: 50}\n- gossip:"
    )
    assert load(tmp_path, FILE.replace("[ssgd]", entries)).algorithms == (
        AlgorithmConfig("ssgd", "ssgd"),
        AlgorithmConfig("fedavg", "fedavg", {"local_steps": 5, "fraction": 1.0, "groups": [1, 2], "patience": None}),
        AlgorithmConfig("fedavg", "fedavg-50", {"local_steps": 50}),
        AlgorithmConfig("gossip", "gossip"),
    )


def test_jitter_and_named_network(tmp_path: Path) -> None:
    text = FILE.replace("40 ms}", "40 ms, jitter: {lognormal: 0.1}}")
    assert load(tmp_path, text).compute.jitter == Jitter("lognormal", 0.1)
    named = "network: two-racks\n" + FILE[FILE.index("workload") :]
    assert len(load(tmp_path, named).network.network.workers) == 8


def test_rejects_jitter_that_netem_cannot_emulate() -> None:
    assert build_channel({"delay": 5.0, "jitter": 2.1}).jitter == 2.1
    with pytest.raises(ValueError, match=r"at most 2\.147 s"):
        build_channel({"delay": 5.0, "jitter": 2.2})


def test_parses_full_compute_section(tmp_path: Path) -> None:
    compute = """{step: {base: 10 ms, sample: 1 ms}, jitter: {pareto: 2},
      stragglers: {slowdown: 5, on: 10 s, off: 1 min},
      changes: [{at: 5 min, worker: w2, slowdown: 4, duration: 60 s}, {at: 0 s, worker: w1, slowdown: 0.5}]}"""
    (run,) = expand(load(tmp_path, FILE.replace("{step: 40 ms}", compute)))
    assert run.compute == Compute(
        step=0.01 + 0.001 * 32, slowdown=(1.0, 1.0), jitter=Jitter("pareto", alpha=2.0), base=0.01,
        stragglers=Stragglers(5.0, 10.0, 60.0), changes=(SpeedChange(300.0, 1, 4.0, 60.0), SpeedChange(0.0, 0, 0.5)),
    )  # fmt: skip
    assert read_spec_yaml(write_spec_yaml(run)) == run


def test_reads_legacy_spec_without_stragglers(tmp_path: Path) -> None:
    run = make_run(tmp_path)
    text = write_spec_yaml(run)
    for line in ("    alpha: 0.0\n", "  base: 0.0\n", "  stragglers: null\n", "  changes: []\n"):
        assert text.count(line) == 1
        text = text.replace(line, "")
    assert read_spec_yaml(text) == run


def make_run(root: Path) -> RunSpec:
    text = FILE.replace("[ssgd]", "[{fedavg: {groups: [1, 2], patience: null, warm: true}}]")
    return expand(load(root, text.replace("delay: 10 ms", "delay: 10 us, jitter: 1 us, queue: 64 kB")))[0]


def test_spec_yaml_round_trip(tmp_path: Path) -> None:
    run = make_run(tmp_path)
    assert read_spec_yaml(write_spec_yaml(run)) == run


EDGE_CASES = st.sampled_from(
    ["no", "1..3", "012", "1e3", "null", "a: b", "# x", " x ", "\u00fc", "'", "-", "x\ny", "1_0", "\x85", "a\u2028"]
)


@pytest.mark.exhaustive
@given(st.floats(min_value=0, allow_infinity=False), st.integers(0, 2**63), EDGE_CASES | st.text(max_size=20))
def test_arbitrary_scalars_round_trip(
    tmp_path_factory: pytest.TempPathFactory, number: float, seed: int, string: str
) -> None:
    run = make_run(tmp_path_factory.getbasetemp())
    choice = AlgorithmConfig(string, string, {"x": number, "y": [seed, string], "z": {"k": number}})
    run = replace(run, algorithm=choice, seed=seed, compute=replace(run.compute, step=number))
    assert read_spec_yaml(write_spec_yaml(run)) == run


@pytest.mark.parametrize("workers", [1001, 3000])
def test_spec_of_a_large_network_is_short(tmp_path: Path, workers: int) -> None:
    names = [f"w{rank:03}" for rank in range(workers)]
    names[5:8] = "x", "é9", "9" * 30
    sites = (Site("hub", ("server",)), *(Site(f"at{name}", (name,)) for name in names))
    links = [Link("hub", site.name, Channel(1e7, 1e-05), Channel(None, 0.01)) for site in sites[1:]]
    links[100] = replace(links[100], forward=Channel(5e6, 0.02, queue=3000))
    run = make_run(tmp_path)
    network = replace(run.network, sites=sites, links=tuple(links), workers=tuple(names))
    failures = tuple(Failure(name, 1.0) for name in names)
    run = replace(run, network=network, compute=replace(run.compute, slowdown=(2.0,) * workers), failures=failures)
    text = write_spec_yaml(run)
    assert len(text) < 5000 and read_spec_yaml(text) == run
    for broken in (text[:-5], text.replace("[100, ", "[99, ", 1)):
        with pytest.raises(SpecError, match="incompatible run spec"):
            read_spec_yaml(broken)


@pytest.mark.parametrize(
    ("matrix", "count"),
    [
        ({"workload.lr": list(range(1, 1001))}, "10,000,000"),
        ({"seeds": ["1..10000", "2..10001"], "workload.lr": list(range(1, 7))}, "110,000"),
    ],
)
def test_refuses_too_many_runs(tmp_path: Path, matrix: dict[str, object], count: str) -> None:
    sections = parse_yaml(FILE, "x.yaml").value | {"seeds": "1..10000", "algorithms": ["ssgd"], "matrix": matrix}
    with pytest.raises(SpecError, match=f"seeds: .* gives at least {count} runs; the maximum is 100,000"):
        parse_sweep(Document("x.yaml", sections), tmp_path / "x.yaml", CATALOGUE)


def test_rejects_incompatible_spec_yaml(tmp_path: Path) -> None:
    text = write_spec_yaml(make_run(tmp_path))
    for broken in (text.replace("momentum:", "momenta:"), "", "[1]", text.replace("seed: 1\n", "")):
        with pytest.raises(SpecError, match=r"spec\.yaml:1: incompatible run spec"):
            read_spec_yaml(broken)


def test_int_in_float_field_serialises_stably(tmp_path: Path) -> None:
    """Finished runs are identified by this text, so a round trip must not change it."""
    run = expand(load(tmp_path))[0]
    source = write_spec_yaml(replace(run, horizon=replace(run.horizon, time=120)))
    assert source == write_spec_yaml(read_spec_yaml(source))


@pytest.mark.parametrize(
    ("image", "engine", "isolated"),
    [
        ("wan-testbed", "virtual", False),
        ("wan-testbed", "live", True),
        ("./box.tar", "virtual", True),
        ("./box.tar", "sim", False),
    ],
)
def test_named_image_applies_only_to_live_engine(tmp_path: Path, image: str, engine: str, isolated: bool) -> None:
    (tmp_path / "x.yaml").write_text(f"""
network: {{preset: star, workers: 2, links: {{bandwidth: 10 Mbit/s, rtt: 40 ms}}}}
workload: {{data: digits, model: softmax, batch_size: 16, lr: 0.1}}
compute: {{step: 20 ms}}
algorithms: [ssgd]
horizon: {{time: 2 s, evaluate_every: 1 s, target: 10%}}
engine: {engine}
workers: {{container: {{image: {image}}}}}
""")
    (run,) = read_experiment(tmp_path / "x.yaml").runs
    assert (run.container is not None) == isolated


@pytest.mark.parametrize(
    ("file", "name"),
    [("Zürich.yaml", "Zurich"), ("Straße 2.yaml", "Straße-2"), ("实验 (1).yaml", "实验-1"), ("प्रयोग.yaml", "प्रयोग")],
)
def test_derives_name_from_file_in_any_script(file: str, name: str) -> None:
    assert derive_name(Path(file)) == name


def test_program_may_be_named_after_an_algorithm_that_is_not_listed(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text("""
network: {preset: star, workers: 2, links: {bandwidth: 20 Mbit/s, rtt: 10 ms}}
programs: [python allreduce.py]
horizon: {time: 10 s, target: 80%}
""")
    assert [run.algorithm.label for run in read_experiment(tmp_path / "x.yaml").runs] == ["allreduce"]


def test_entry_overrides_the_optimiser_of_its_own_runs(tmp_path: Path) -> None:
    text = FILE.replace("[ssgd]", "[ssgd, {fedavg: {lr: 0.3, sgd_momentum: 0.5}}]")
    workloads = [run.workload for run in expand(load(tmp_path, text))]
    assert [(workload.lr, workload.momentum) for workload in workloads] == [(0.1, 0), (0.3, 0.5)]


def test_scale_applies_to_the_bandwidths_of_events(tmp_path: Path) -> None:
    text = FILE.replace("lr: 0.1", "lr: 0.1, payload: 10 MB, scale: 0.1")
    text = text.replace("workers: 2", "workers: 2\n  events: [{at: 5 s, site: site1, bandwidth: 4 Mbit/s}]")
    (run,) = expand(load(tmp_path, text))
    (change,) = run.changes
    assert (run.network.links[0].forward.rate, change.link.forward.rate) == pytest.approx((1e6, 0.4e6))
