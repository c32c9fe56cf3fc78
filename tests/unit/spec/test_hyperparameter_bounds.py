"""Every count, size and duration among the hyperparameters has an upper bound that experiment files must respect."""

import re
from pathlib import Path

import pytest

from testbed.node.algorithm_info import AlgorithmDescription, describe_algorithms
from testbed.runner.loading import read_experiment
from testbed.spec.parsing.diagnostics import SpecError

pytestmark = pytest.mark.exhaustive

COEFFICIENTS = {
    "attraction", "changes", "compensation", "global_lr", "nesterov", "outer_lr", "power", "proximal", "region_lr",
    "server_lr", "settled", "threshold",
}  # fmt: skip
"""Float hyperparameters that only scale values, so that neither memory nor run time depends on them."""
EXPERIMENT = """\
network: {preset: star, workers: 4, links: {bandwidth: 12 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 20 ms}
horizon: {time: 3 s, evaluate_every: 1 s, target: 80%}
engine: sim
"""


def find_unbounded(algorithm: AlgorithmDescription, root: Path) -> list[str]:
    """Return the size-like hyperparameters for which an experiment file may ask for 100 million."""
    unbounded, file = [], root / "huge.yaml"
    for setting in algorithm.hparams:
        types = set(re.findall(r"\w+", setting.type))
        if "int" not in types and ("float" not in types or setting.name in COEFFICIENTS):
            continue
        value = "[100000000]" if "[" in setting.type else "100000000"
        file.write_text(f"{EXPERIMENT}algorithms: [{{use: {algorithm.name}, {setting.name}: {value}}}]\n")
        try:
            read_experiment(file)
        except SpecError as error:
            if f"algorithms[0].{setting.name}" in str(error):
                continue
        unbounded.append(setting.name)
    return unbounded


@pytest.mark.parametrize("algorithm", describe_algorithms([]), ids=lambda algorithm: algorithm.name)
def test_huge_values_are_rejected(algorithm: AlgorithmDescription, tmp_path: Path) -> None:
    assert find_unbounded(algorithm, tmp_path) == [], "add an upper bound, such as Le(1_000_000)"


def test_detects_missing_bound(tmp_path: Path) -> None:
    source = (Path(__file__).parents[3] / "algorithms" / "divshare.py").read_text()
    (tmp_path / "mine.py").write_text(source.replace(", Le(1024)", ""))
    assert find_unbounded(describe_algorithms([str(tmp_path / "mine.py")])[-1], tmp_path) == ["fragments"]
