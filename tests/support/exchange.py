"""The time of one all-to-all exchange on a network given as YAML text."""

from pathlib import Path
from typing import NamedTuple

from testbed.record.tables import read_rows
from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import parse_yaml
from testbed.tools.measure.temporary_run import run_in_temp_dir

FILE = Path(__file__).parents[1] / "virtual" / "scenarios" / "exchange.yaml"
MODELS = {"virtual": "engine: virtual", "packet": "engine: sim", "flow": "engine: sim\nsim: {model: flow}"}


class Exchange(NamedTuple):
    seconds: float
    drops: dict[str, int]
    """Packets dropped by each port that dropped any."""


def make_pair(link: str, lan: str = "{}", keys: str = "") -> str:
    """Return a network of two sites with one worker each."""
    sites = f"{{a: {{hosts: [w1], lan: {lan}}}, b: {{hosts: [w2], lan: {lan}}}}}"
    return f"{{sites: {sites}, links: [{{between: [a, b], {link}}}], {keys}}}"


def run_exchange(model: str, network: str, payload: str) -> Exchange:
    """Run the exchange on the virtual engine, with its network checks, or on one of the simulator's models."""
    text = f"""
{MODELS[model]}
network: {network}
workload: {{data: digits, model: softmax, batch_size: 8, lr: 0.1, payload: {payload}}}
compute: {{step: 1 ms}}
algorithms: [./exchange.py]
horizon: {{rounds: 1, time: 100 s, evaluate_every: 100 s, target: 99%}}
"""
    (run,) = read_document(parse_yaml(text, FILE.name), FILE).runs
    with run_in_temp_dir(run) as run_dir:
        seconds = [row["value"] for row in read_rows(run_dir.table_path("notes")) if row["name"] == "seconds"]
        drops = {row["port"]: row["drops"] for row in read_rows(run_dir.table_path("links")) if row["drops"]}
    return Exchange(max(seconds), drops)
