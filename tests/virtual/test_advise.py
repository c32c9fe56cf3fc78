"""End-to-end tests for `testbed advise`."""

import re
from pathlib import Path

import pytest

from testbed.tools.studies.advice import build_sections, read_sections
from tests.support.cli import SKIP_REPORT, run_cli

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 4, links: {bandwidth: 1 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1}
compute: {step: 20 ms}
horizon: {time: 60 s, evaluate_every: 0.1 s, target: 85%}
tune: {lr: [0.1, 0.3]}
"""


def test_recommends_communication_efficient_algorithm(kernel: Path, tmp_path: Path) -> None:
    """A step takes 20 ms and its communication 100 ms, so FedAvg beats SSGD."""
    (tmp_path / "mine.yaml").write_text(EXPERIMENT)
    result = run_cli(tmp_path, "advise", "mine.yaml", "--algorithms", "ssgd, fedavg", **{SKIP_REPORT: "1"})
    assert (result.returncode, result.stderr) == (0, "")
    assert re.search(r" 2 algorithms.* On the emulated network:\n\n.*\n\nAlgorithm .*\nFedAvg ", result.stdout)
    assert result.stdout.count("tuned fedavg") <= 1
    stages = re.findall(r"^Stage (\d) of 3, .* left$", result.stdout, re.MULTILINE)
    assert list(dict.fromkeys(stages)) == ["1", "2", "3"]
    entry = re.search(
        r"algorithms: \[\{fedavg: \{local_steps: (\d+), lr: 0\.[13], sgd_momentum: [\d.]+\}\}\]", result.stdout
    )
    assert entry is not None and int(entry[1]) > 1
    assert not (tmp_path / "results" / "advice-mine-proof" / "trials").exists()
    assert (tmp_path / "results" / "advice-mine-proof" / "ssgd" / "seed=3" / "DONE").exists()


def test_horizon_allows_for_slowest_link() -> None:
    """At 1 Mbit/s, 1 MB takes 8 s in each direction; ten steps take 1 s."""
    horizon = build_sections("homes", "1 MB", "100 ms")["horizon"]
    assert float(horizon["time"].removesuffix(" s")) == pytest.approx(300 * (1 + 16), rel=0.01)


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["nowhere"], '"nowhere" is not a built-in network'),
        (["homes", "--payload", "apples"], 'expected a size such as "64 kB", got "apples"'),
        (["homes", "--algorithms", "ssgd,fedavgg"], 'did you mean "fedavg"?'),
        (["homes", "--algorithms", "ssgd"], "at least two algorithms are required"),
        (["homes", "--algorithms", "./none.py,ssgd"], "--algorithms: no such file"),
        (["homes", "--algorithms", ","], "--algorithms is empty"),
        (
            ["there/mine.yaml", "--algorithms", "./broken.py,ssgd"],
            "broken.py:1: importing the file failed",
        ),  # cwd-relative
        (["mine.yaml", "--step-time", "1 s"], "already defines the workload"),
        (["bare.yaml"], "bare.yaml:1: horizon: missing required key"),
    ],
)
def test_rejects_invalid_input(tmp_path: Path, args: list[str], message: str) -> None:
    (tmp_path / "mine.yaml").write_text(EXPERIMENT)
    (tmp_path / "there").mkdir()
    (tmp_path / "there" / "mine.yaml").write_text(EXPERIMENT)
    (tmp_path / "broken.py").write_text("raise ValueError")
    (tmp_path / "bare.yaml").write_text(EXPERIMENT.partition("horizon")[0].strip())
    result = run_cli(tmp_path, "advise", *args)
    assert result.returncode == 2
    assert message in result.stderr
    assert not (tmp_path / "results").exists()


def test_network_file_is_not_an_experiment(tmp_path: Path) -> None:
    (tmp_path / "network.yaml").write_text("preset: star\nworkers: 4\nlinks: {bandwidth: 1 Mbit/s, rtt: 40 ms}\n")
    assert read_sections(tmp_path / "network.yaml") is None


def test_ignores_finalist_limit_and_programs(tmp_path: Path) -> None:
    text = EXPERIMENT.replace("0.3]}", "0.3], finalists: 1}") + "programs: {hello: echo}\n"
    (tmp_path / "mine.yaml").write_text(text)
    sections = read_sections(tmp_path / "mine.yaml")
    assert sections is not None
    assert sections["tune"] == {"lr": [0.1, 0.3]} and "programs" not in sections
