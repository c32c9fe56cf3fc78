"""The inputs of `features.py`. Each has one dimension that grows with the scale, which is 1 or 10."""

import json
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from PIL import Image

CORE = ["nbsync", "netmax", "fedavg", "adpsgd", "ssgd"]
PAIR = ["fedavg", "adpsgd"]


def make_star(workers: int, bandwidth: str = "50 Mbit/s") -> dict[str, Any]:
    """Return a network with a link from each worker to the server."""
    return {"preset": "star", "workers": workers, "links": {"bandwidth": bandwidth, "rtt": "30 ms"}}


def make_experiment(algorithms: list[Any], seconds: float, workers: int = 4, **keys: Any) -> dict[str, Any]:
    """Return an experiment. `workload` and `horizon` add to their sections, and other keys replace theirs."""
    workload = {"data": "digits", "model": "mlp", "batch_size": 16, "lr": 0.05} | keys.pop("workload", {})
    horizon = {"time": f"{seconds} s", "target": "80%"} | keys.pop("horizon", {})
    horizon = {key: value for key, value in horizon.items() if value is not None}
    sections = {"network": make_star(workers), "workload": workload, "compute": {"step": "50 ms"}}
    return sections | {"algorithms": algorithms, "horizon": horizon, "engine": "sim"} | keys


def list_experiments(scale: int) -> dict[str, dict[str, Any]]:
    """Return the experiments by name."""
    bandwidths = [f"{2 + index} Mbit/s" for index in range(2 * scale)]
    text = {"data": "shakespeare", "batch_size": 4, "optimizer": "adamw", "lr": 0.001}
    ends = {"evaluate_every": f"{0.1 * scale} s", "target": None}
    table = {"files": "./sites/*.csv", "label": "churn", "one_hot": ["plan"]}
    return {
        "study": make_experiment(CORE, 6, 4 * scale),
        "long": make_experiment(PAIR, 20 * scale),
        "seeds": make_experiment(PAIR, 6, seeds=2 * scale),
        "sweep": make_experiment(PAIR, 6, matrix={"network.links.bandwidth": bandwidths}),
        "tune": make_experiment(["fedavg"], 6, tune={"trials": 2 * scale}),
        "one": make_experiment(["fedavg"], 6, 2 * scale),
        "gossip": make_experiment(["adpsgd"], 3, 8 * scale, workload={"data": "fashion-mnist-small"}),
        "netmax": make_experiment(["netmax"], 1, 40 * scale, workload={"batch_size": 3}),
        "failures": make_experiment(PAIR, 20 * scale, failures={"workers": {"mttf": "10 s", "mttr": "2 s"}}),
        "metrics": make_experiment(PAIR, 3, 4 * scale, workload={"metrics": ["personal", "train_loss"]}),
        "quantised": make_experiment([{"diloco": {"local_steps": 2, "bits": 4}}], 10 * scale),
        "cnn": make_experiment(["fedavg"], scale, workload={"model": "cnn"}),
        "lstm": make_experiment(["ssgd"], 0.1 * scale, 2, workload=text | {"model": "lstm"}, **_fast(ends)),
        "transformer": make_experiment(
            ["ssgd"], 0.1 * scale, 2, workload=text | {"model": "transformer"}, **_fast(ends)
        ),
        "optimiser": make_experiment(PAIR, 3 * scale, workload={"optimizer": "rmsprop", "lr": 0.001}),
        "sites": make_experiment(
            ["fedavg", "local", "centralised"], 3, workload={"data": table}, horizon={"target": None}
        ),
        "pictures": make_experiment(["ssgd"], 5, 2, workload={"data": "./own.py:load", "model": "./own.py:net"}),
        "emulated": make_experiment(["fedavg"], 3 * scale, engine="virtual"),
    }


def _fast(horizon: dict[str, Any]) -> dict[str, Any]:
    """Return the keys with which a large model takes a step in each tenth of a second."""
    return {"network": make_star(2, "10 Gbit/s"), "horizon": horizon, "sim": {"model": "flow"}}


def write_inputs(folder: Path, scale: int) -> None:
    """Write all inputs. The data is new each time, so that no cache has it."""
    rng = np.random.default_rng()
    documents = list_experiments(scale)
    documents["network"] = _make_mesh(3 * scale)
    documents["star"] = make_star(2 * scale)
    claim = {"claim": "AD-PSGD is faster", "source": "none", "experiment": "sweep.yaml", "algorithm": "adpsgd"}
    documents["claims"] = {"claims": [claim | {"faster_than": {"fedavg": [1, 2]}}]}
    for name, document in documents.items():
        (folder / f"{name}.yaml").write_text(json.dumps(document))
    shutil.copy(Path(__file__).with_name("own.py"), folder)

    (folder / "sites").mkdir()
    for site in range(4):
        table = pd.DataFrame(rng.normal(size=(2000 * scale, 20)).round(4)).add_prefix("x")
        table["plan"] = rng.choice(["basic", "family", "business"], len(table))
        table["churn"] = np.where(table["x0"] + table["x1"] * table["x2"] > 0.5, "yes", "no")
        table.to_csv(folder / "sites" / f"w{site + 1}.csv", index=False)
    for split in ("train", "test"):
        (folder / split).mkdir()
        for index in range(200 * scale):
            pixels = rng.integers(200, size=(32, 32, 3), dtype=np.uint8)
            pixels[..., index % 3] += 5
            Image.fromarray(pixels).save(folder / split / f"{index % 3}_{index}.png")


def _make_mesh(num_sites: int) -> dict[str, Any]:
    sites = {f"s{index}": {"hosts": [f"w{index}"]} for index in range(num_sites)}
    links = []
    for i in range(num_sites):
        for j in range(max(0, i - 3), i):
            links.append({"between": [f"s{i}", f"s{j}"], "bandwidth": f"{20 + i * j % 70} Mbit/s", "rtt": "40 ms"})
    return {"sites": sites, "links": links}
