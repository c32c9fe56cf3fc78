"""Tests of values as people write them: case, counts, prices and names of GPUs."""

from pathlib import Path

import jsonschema
import pytest

from testbed.commands.templates.schema import build_schema
from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.spec.loader.sweep import Sweep
from testbed.spec.parsing.yaml_loader import read_yaml
from testbed.spec.sections.compute import load_gpu
from testbed.spec.spec_yaml import write_spec_yaml

EXPERIMENT = """
network: {preset: star, workers: 4, links: {bandwidth: 10 Mbit/s, rtt: 80 ms}}
workload: {data: digits, model: mlp, batch_size: 32, lr: 0.1}
compute: {step: 20 ms}
algorithms: [{use: fedavg}]
horizon: {time: 60 s, evaluate_every: 1 s, target: 90%}
"""
TIMED = """
network: {preset: star, workers: 2, links: {bandwidth: 1 Gbit/s, rtt: 80 ms}}
workload: {parameters: 1M, precision: BF16}
compute: {step: 1 s}
algorithms: [ssgd]
"""
COUNTS = ["total_steps", "horizon.samples", "horizon.rounds", "workload.lr_warm_up", "algorithms[0].local_steps"]


def read(directory: Path, *settings: str, text: str = EXPERIMENT) -> Sweep:
    (directory / "a.yaml").write_text(text)
    return read_experiment(directory / "a.yaml", settings=settings)


@pytest.mark.parametrize(
    "setting",
    [
        "engine=SIM", "seeds=Auto", "network=AWS10", "network.preset=Star", "network.tcp.congestion=BBR",
        "network.tcp.buffer=Default", "network.links.qdisc=FQ_CoDel", "workload.optimizer=AdamW", "workload.model=MLP",
        "workload.data=Digits", "workload.partition=IID", "workload.partition={Dirichlet: 0.5}",
        "workload.metrics=[AUC, F1]", "workload.save_model=Trainable", "horizon.target={Loss: 0.5}",
        "horizon.score=Average", "compute.step=V100/ResNet-50", "compute.jitter=None",
        "algorithms=[{adpsgd: {graph: Ring}}]", "algorithms.fedavg.aggregator=Median",
    ],
)  # fmt: skip
def test_choices_ignore_case(setting: str, tmp_path: Path) -> None:
    assert read(tmp_path, setting).runs == read(tmp_path, setting.lower()).runs


def test_units_and_names_keep_their_case(tmp_path: Path) -> None:
    (run,) = read(tmp_path, "network.links.bandwidth=1 MB/s", "algorithms.fedavg.display_name=SGD").runs
    assert (run.network.links[0].forward.rate, run.algorithm.display_name) == (8e6, "SGD")


@pytest.mark.parametrize("key", COUNTS)
def test_counts_follow_one_rule(key: str, tmp_path: Path) -> None:
    base = TIMED if key == "total_steps" else EXPERIMENT
    expected = read(tmp_path, f"{key}=2000", text=base)
    for text in ("2k", "2K", "2,000", "2e3", "0.002M"):
        assert read(tmp_path, f"{key}={text}", text=base) == expected
    for text in ("100.000", '"100.000"'):
        with pytest.raises(UserError, match=r"ambiguous count 100\.000; use 100000 or 100\."):
            read(tmp_path, f"{key}={text}", text=base)
    with pytest.raises(UserError, match="ambiguous count"):
        read(tmp_path, text=f"{base}matrix: {{'{key}': [5, 100.000]}}")
    with pytest.raises(UserError, match="expected"):
        read(tmp_path, f"{key}=2.500", text=base)


@pytest.mark.parametrize("key", ["workload.lr", "workload.scale", "algorithms.fedavg.lr", "compute.slowdown.w1"])
def test_real_numbers_may_have_three_decimals(key: str, tmp_path: Path) -> None:
    long, short = (write_spec_yaml(read(tmp_path, f"{key}={text}").runs[0]) for text in ("1.000", "1.0"))
    assert long == short


@pytest.mark.exhaustive
def test_schema_accepts_these_spellings(tmp_path: Path) -> None:
    text = EXPERIMENT.replace("mlp,", "MLP, optimizer: AdamW,").replace("90%", "90%, samples: 10k")
    read(tmp_path, text=text + "prices: {device_hour: $2.50/h, gb_between_sites: 0}")
    validator = jsonschema.Draft7Validator(build_schema())
    assert not list(validator.iter_errors(read_yaml(tmp_path / "a.yaml").value))


@pytest.mark.parametrize(
    ("hour", "gigabyte", "currency"),
    [("$2.50/h", "$0.02/GB", "$"), ("2,50 €", "0.02", "€"), ("$2.5 per hour", "0.02 USD", "USD")],
)
def test_prices_with_currencies(hour: str, gigabyte: str, currency: str, tmp_path: Path) -> None:
    prices = read(tmp_path, f"prices.device_hour={hour}", f"prices.gb_between_sites={gigabyte}").first.prices
    assert prices and (prices.device_hour, prices.gb_between_sites, prices.currency) == (2.5, 0.02, currency)


@pytest.mark.parametrize(
    ("hour", "message"), [("€2/day", "a price per hour"), ("$2", "convert it"), ("2.500 €", "ambiguous number")]
)
def test_doubtful_prices_are_refused(hour: str, message: str, tmp_path: Path) -> None:
    with pytest.raises(UserError, match=message):
        read(tmp_path, f"prices.device_hour={hour}", "prices.gb_between_sites=0.02 EUR")


@pytest.mark.parametrize(
    ("name", "device"),
    [
        ("H100 SXM", "H100 SXM 80 GB"),
        ("NVIDIA H100 80GB HBM3", "H100 SXM 80 GB"),
        ("A100-80GB", "A100 SXM 80 GB"),
        ("a100", "A100 SXM 80 GB"),
        ("A100-SXM4-40GB", "A100 SXM 40 GB"),
    ],
)
def test_names_of_gpus(name: str, device: str) -> None:
    assert load_gpu(name, Path()).name == device


@pytest.mark.parametrize("name", ["v100", "H100 PCIe", "H100-94GB", "a10", "80GB"])
def test_unknown_gpu_needs_a_profile(name: str) -> None:
    with pytest.raises(ValueError, match="profile file") as error:
        load_gpu(name, Path())
    assert "did you mean" not in str(error.value)


@pytest.mark.parametrize("name", ["sentence-transformers/all-MiniLM-L6-v2", "distilgpt2", "./saved"])
def test_pretrained_model_leads_to_the_template(name: str, tmp_path: Path) -> None:
    (tmp_path / "saved").mkdir()
    (tmp_path / "saved" / "config.json").write_text("{}")
    with pytest.raises(UserError, match="--template lora"):
        read(tmp_path, f"workload.model={name}")
