"""Reference cases, defined as overrides of one short experiment. Rename a case whenever you change it."""

import shlex
import sys
from functools import cache
from pathlib import Path
from typing import Any

from testbed.paths import EXPERIMENTS
from testbed.runner.loading import read_document
from testbed.runner.tuner.tuning import list_trials
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import RunSpec
from testbed.workload.datasets.base import Modality
from testbed.workload.datasets.registry import DATASETS
from testbed.workload.models.registry import MODELS

Case = dict[str, Any]

LINK = {"bandwidth": "10 Mbit/s", "delay": "7 ms"}
BASE: Case = {
    "engine": "sim",
    "fair": False,
    "network": {
        "preset": "star",
        "workers": 4,
        "links": [
            {"bandwidth": f"{rate} Mbit/s", "delay": f"{ms} ms"} for rate, ms in ((50, 2), (23, 3), (17, 5), (11, 7))
        ],
    },
    "workload": {"data": "digits", "model": "mlp", "batch_size": 16, "lr": 0.05},
    "compute": {"step": "21 ms", "slowdown": [1, 1.13, 1.37, 2.11]},
    "algorithms": [{"fedavg": {"local_steps": 3}}],
    "horizon": {"time": "2 s", "evaluate_every": "0.5 s", "target": {"loss": 0.01}},
    "torch": {"arithmetic": "portable"},  # the references are compared across machines
}
SHORT_ROUNDS: dict[str, dict[str, Any]] = {
    **{name: {"local_steps": 4} for name in ("async_diloco", "diloco", "noloco", "sparseloco")},
    "decoupled_diloco": {"local_steps": 4, "fragments": 2, "under_way": 1},
    "dse_sgd": {"first_batch": 32},
    "halos": {"local_steps": 4, "merge_after": 2, "region_every": 2},
    "hermes": {"local_steps": 2, "window": 3},
    "netmax": {"period": 0.7, "grid": 4},
    "sharded_ssgd": {"every": 4},
    "slim_dp": {"every": 4},
    "splitfed": {"local_steps": 3},
    "streamed_aggregation": {"chunks": 4},
    "streaming_diloco": {"local_steps": 6, "delay": 2},
}
"""Hyperparameters for algorithms whose defaults would complete too few rounds."""
VARIANTS = [
    ("adpsgd", "paced", "all"), ("allreduce", "bits", 8), ("allreduce", "ring", "measured"),
    ("dgc", "momentum", "global"), ("diloco", "bits", 4), ("diloco", "eager", True), ("diloco", "synchronous_steps", 4),
    ("dpsgd", "momentum", "tracking"), ("dpsgd", "momentum", "quasi-global"), ("dse_sgd", "variance_reduction", True),
    ("esync", "query", "pipelined"), ("fedavg", "fraction", 0.5), ("fedprox", "normalise", True),
    ("hips", "asynchronous", True), ("hop", "skip", 10), ("nbsync", "n_max", 3), ("prague", "generator", "random"),
    ("sgp", "overlap", 1), ("ssp", "extra", 3), ("adpsgd", "graph", "measured"), ("netmax", "graph", "bipartite"),
    ("adpsgd", "graph", "complete"),
    ("scaffold", "fraction", 0.5), ("fedbuff", "fraction", 0.5), ("fedprox", "local_epochs", 0.2),
    ("pipeline", "schedule", "1f1b"), ("pipeline", "cuts", "balanced"), ("splitfed", "shared_server", True),
    ("streamed_aggregation", "levels", 2), ("streamed_aggregation", "bound", 2),
]  # fmt: skip
OPTIONS: dict[str, dict[str, Any]] = {
    "over_selection": {"fraction": 0.5, "over_selection": 1.5, "server_optimiser": "fedyogi"},
    "robust": {"aggregator": "median", "faulty": 1, "worker_momentum": 0.5, "dp_clip": 0.1, "dp_noise": 0.01},
    "server_noise": {"dp_clip": 0.1, "dp_server_noise": 0.01},
    "encryption": {"send_order": "slowest_first", "ciphertext_expansion": 2, "encryption_time": 0.01},
}
UNGUARDED = {"engine.live", "dataset.cifar10", "dataset.cifar100", "dataset.tiny-shakespeare"}
"""Components without a reference: real time is not reproducible, and `make setup` does not install these datasets."""


def use_algorithm(name: str, **hyper: Any) -> Case:
    return {"algorithms": [{"use": name, **SHORT_ROUNDS.get(name, {}), **hyper}]}


def use_model(model: str, data: str) -> Case:
    """Return a case with one step of two workers and two evaluations."""
    lr = 1.0 if model in ("lenet", "lstm", "./custom.py:bigram") else 0.01  # the step must move the loss measurably
    return {
        "network": {"workers": 2, "links": {"bandwidth": "10 Gbit/s", "delay": "1 ms"}},
        "workload": {"model": model, "data": data, "batch_size": 4, "lr": lr},
        "compute": {"step": "1.1 s", "slowdown": 1},
        "horizon": {"evaluate_every": "1 s"},
        **use_algorithm("ssgd"),
    }


ADAMW = {"workload": {"optimiser": "adamw", "lr": 0.003, "weight_decay": 0.5}}
AVERAGE = {"horizon": {"score": "average"}}
WEIGHTED = {"workload": {"weighting": "samples", "partition": {"quantity": 1.5}}}
CLIP = {"workload": {"clip": 0.3}}
DECAY = {"workload": {"weight_decay": 0.05}}
PAYLOAD = {"workload": {"payload": "resnet18"}, "network": {"links": {"bandwidth": "10 Gbit/s", "delay": "1 ms"}}}
LARGE_PACKETS = {
    "workload": {"payload": "20 MB"},
    "network": {"links": {"bandwidth": "2 Gbit/s", "delay": "2 ms", "queue": "10 MB"}},
    "horizon": {"rounds": 2},
}
SLOW_LINK = {"network": {"events": [{"at": "0.2 s", "site": "site4", "slowdown": 5, "duration": "1 s"}]}}
IDLE_LINKS = {
    "preset": None, "links": None, "use": "aws10-hundredth", "workers": {"virginia": 2, "tokyo": 2},
    "events": [{"every": "0.4 s", "slowdown": [2, 10]}],
}  # fmt: skip
UNUSED_LINK = {
    "preset": None, "workers": None, "server": "ps", "routes": "least-delay",
    "sites": {"a": {"hosts": ["ps", "paris", "lyon"]}, "b": {"hosts": ["rome"]}, "c": {"hosts": ["berlin"]}},
    "links": [
        {"between": ["a", "b"], **LINK}, {"between": ["a", "c"], **LINK},
        {"between": ["b", "c"], "bandwidth": "10 Mbit/s", "delay": "50 ms", "loss": "3%"},
    ],
}  # fmt: skip
LIMITS = {
    "mtu": 1200,
    "connection_bandwidth": "15 Mbit/s",
    "processing": {"throughput": "30 Mbit/s", "per_message": "2 ms"},
}
STOCK_BUFFERS = {
    "network": {"links": {"bandwidth": "1 Gbit/s", "delay": "20 ms"}, "tcp": {"buffer": "default"}},
    "workload": {"payload": "20 MB"},
}
RING_PIECES = {
    "network": {"links": {"bandwidth": "100 Mbit/s", "delay": "5 ms"}},
    "workload": {"payload": "2 MB"},
    **use_algorithm("allreduce"),
}
VIRTUAL = {"engine": "virtual"}

CASES: dict[str, Case] = {
    **{f"algorithm.{name}": use_algorithm(name) for name in BUILTIN_ALGORITHMS},
    **{f"algorithm.{name}.{key}={value}": use_algorithm(name, **{key: value}) for name, key, value in VARIANTS},
    "algorithm.netmax.total_time": {
        "algorithms": ["netmax"],
        "network": {"events": [{"at": "0 s", "site": "site4", "slowdown": 10}]},
    },
    **{f"algorithm.fedavg.{name}": use_algorithm("fedavg", local_steps=3, **hyper) for name, hyper in OPTIONS.items()},
    **{
        f"model.{name}": use_model(
            name, "./custom.py:text" if Modality.TEXT in model.modalities else "./custom.py:images"
        )
        for name, model in MODELS.items()
    },
    "model.lenet.numpy": use_model("lenet", "fashion-mnist"),
    **{
        f"dataset.{name}": use_model("./custom.py:bigram" if data.kind is Modality.TEXT else "softmax", name)
        for name, data in DATASETS.items()
        if f"dataset.{name}" not in UNGUARDED
    },
    **{f"horizon.average.{name}": AVERAGE | use_algorithm(name) for name in ("nbsync", "fedasync", "fedbuff", "asgd")},
    **{f"workload.weighting.{name}": WEIGHTED | use_algorithm(name) for name in ("nbsync", "ssgd", "adpsgd")},
    **{f"same_start.{name}": {"fair": True} | use_algorithm(name) for name in ("fedavg", "fedasync", "rmfl", "ssp")},
    "horizon.growing": {"horizon": {"time": "12 s", "evaluate_every": None, "samples": 2000}},
    "optimiser.momentum": {"workload": {"momentum": 0.9}},
    "optimiser.nesterov": {"workload": {"optimiser": "nesterov", "momentum": 0.9}},
    "optimiser.adaptive_momentum": {"workload": {"optimiser": "adaptive_momentum"}},
    "workload.flip_labels": {"workload": {"flip_labels": 1}},
    "optimiser.adam": {"workload": {"optimiser": "adam", "lr": 0.003}},
    **{f"optimiser.adamw.{name}": ADAMW | use_algorithm(name) for name in ("fedavg", "ssgd")},
    **{f"optimiser.adamw.{name}": ADAMW | use_algorithm(name, lr=0.003) for name in ("demo", "dgc", "scaffold")},
    "optimiser.adamw.warm_up": ADAMW | use_algorithm("diloco", synchronous_steps=4),
    **{f"workload.clip.{name}": CLIP | use_algorithm(name) for name in ("fedavg", "ssgd", "allreduce", "powersgd")},
    **{f"workload.weight_decay.{name}": DECAY | use_algorithm(name) for name in ("fedavg", "ssgd", "demo")},
    **{
        f"workload.payload.{name}": PAYLOAD | use_algorithm(name)
        for name in ("fedavg", "allreduce", "powersgd", "dgc", "demo", "streaming_diloco", "decoupled_diloco")
    },
    "workload.scale": PAYLOAD | {"workload": {"payload": "40 MB", "scale": "1/100"}},
    "workload.lr_drops": {"workload": {"lr_warm_up": 400, "lr_drops": {"800": 0.1}}},
    "workload.lr_cosine": {"workload": {"lr_cosine": 1500}},
    "workload.lr_schedule.own_rate": {"workload": {"lr_cosine": 1500}, **use_algorithm("ssgd")},
    "workload.lr_schedule.over_selection": {
        "workload": {"lr_cosine": 1500},
        **use_algorithm("fedavg", fraction=0.5, over_selection=1.5, local_steps=3),
    },
    "workload.lr_schedule.relative": {"workload": {"lr_cosine": "100%"}},
    "optimiser.custom": {"workload": {"optimizer": "rmsprop", "lr": 0.002}},
    "optimiser.muon": {"workload": {"model": "mlp", "optimizer": "muon", "lr": 0.02}},
    "optimiser.unused": {"workload": {"model": "./custom.py:rare_bias", "optimizer": "adam", "lr": 0.01}},
    "workload.validation": {"tune": {"lr": [0.05, 0.1]}},
    "workload.validation.custom": {
        "workload": {"data": "./custom.py:with_validation", "model": "softmax"},
        "tune": {"lr": [0.05, 0.1]},
    },
    "tune.search": {"tune": {"trials": 2, "effective_lr": [0.3]}, **use_algorithm("dgc")},
    **{
        f"partition.{kind}": {"workload": {"partition": {kind: value}}}
        for kind, value in {"dirichlet": 0.3, "shards": 2, "classes": 3, "quantity": 1.0}.items()
    },
    "partition.dirichlet_per_class": {"workload": {"partition": {"dirichlet_per_class": 0.3}}},
    "partition.contiguous": {"workload": {"partition": "contiguous"}},
    "partition.natural": {"workload": {"data": "linear", "model": "softmax", "partition": "natural"}},
    "horizon.outages": {
        "failures": {"w2": {"at": "0.4 s", "duration": "1 s", "kind": "pause"}},
        **use_algorithm("ssgd"),
    },
    "horizon.own_models": {
        "network": {"workers": 16, "links": {"bandwidth": "50 Mbit/s", "delay": "2 ms"}},
        "compute": {"step": "101 ms", "slowdown": 1},
        "horizon": {"time": "1.2 s", "evaluate_every": "0.1 s"},
        **use_algorithm("adpsgd"),
    },
    "horizon.adaptive": {
        "workload": {"data": "linear", "model": "softmax"},
        "horizon": {"evaluation": "adaptive", "score": "workers"},
        **use_algorithm("local"),
    },
    "workload.weight_decay.custom": {"workload": {"model": "./custom.py:rare_bias", "weight_decay": 0.5}},
    "algorithm.dgc.unused": {
        "workload": ADAMW["workload"] | {"model": "./custom.py:rare_bias"},
        **use_algorithm("dgc", lr=0.003),
    },
    "collectives.lr_schedule": {"workload": {"lr_cosine": 1500}, **use_algorithm("diloco", nesterov=False)},
    "workload.lr_schedule.sampled": {"workload": {"lr_cosine": 1500}, **use_algorithm("fedavg", fraction=0.5)},
    "workload.lr_schedule.unequal": {
        "workload": {"lr_cosine": 3000, "partition": {"quantity": 0.5}},
        "algorithms": [{"use": "diloco", "local_epochs": 0.3}],
    },
    "horizon.last_round": {"horizon": {"time": None, "samples": 500}, **use_algorithm("fedprox", local_steps=3)},
    "model.cuts.tied": {"workload": {"model": "./custom.py:tied"}} | use_algorithm("splitfed", shared_server=True),
    "model.custom.frozen": use_model("./custom.py:frozen_norm", "./custom.py:images"),
    "model.custom.loop": {
        "workload": {"data": "./custom.py:images", "model": "./custom.py:frozen_norm", "lr_cosine": 1000, "clip": 1},
        "algorithms": [{"use": str(EXPERIMENTS / "loops" / "moon.py"), "local_steps": 3}],
    },
    "dataset.custom.sampler": {"workload": {"data": "./custom.py:weighted", "model": "softmax"}},
    "dataset.custom.one_hot": {"workload": {"data": "./custom.py:one_hot", "model": "softmax"}},
    "dataset.custom.table": {"workload": {"data": {"files": "./table.csv", "label": "ill"}, "model": "softmax"}},
    "dataset.custom.target": {
        "workload": {
            "data": {"files": "./table.csv", "label": "income", "task": "regression", "split_by": {"time": "age"}},
            "model": "softmax",
        },
    },
    "workload.loss.binary": {
        "workload": {"data": "./custom.py:soft", "model": "softmax", "loss": "binary_cross_entropy"}
    },
    "workload.loss.ignored_label": {
        "workload": {
            "data": "./custom.py:text",
            "model": "./custom.py:bigram",
            "loss": "./custom.py:skip_zeros",
            "lr": 1,
        }
    },
    "partition.natural.custom": {"workload": {"data": "./custom.py:sites", "model": "softmax", "partition": "natural"}},
    "compute.lognormal": {"compute": {"jitter": {"lognormal": 0.3}}},
    "compute.pareto": {"compute": {"jitter": {"pareto": 2}}},
    "compute.trace": {"compute": {"jitter": {"trace": "./steps.csv"}}},
    "compute.stragglers": {"compute": {"stragglers": {"slowdown": 3, "on": "0.2 s", "off": "0.5 s"}}},
    "compute.changes": {"compute": {"changes": [{"at": "0.5 s", "worker": "w1", "slowdown": 4}]}},
    "compute.throughputs": {"compute": {"compression": "2 MB/s", "aggregation": "1 MB/s"}, **use_algorithm("powersgd")},
    "compute.failures": {"failures": {"w2": "0.7 s"}, **use_algorithm("asgd")},
    "compute.failures.sampling": {
        "failures": {"w2, w3": "0.7 s"},
        **use_algorithm("fedavg", local_steps=3, fraction=0.5, quorum=2),
    },
    "compute.failures.server": {"failures": {"server": {"at": "0.7 s", "duration": "0.3 s"}}},
    "compute.failures.lr_schedule": {
        "failures": {"w2": "0.7 s"},
        "workload": {"lr_warm_up": 2000},
        **use_algorithm("allreduce", quorum=2),
    },
    **{
        f"network.{preset}": {"network": {"preset": preset, "links": None, "link": LINK}}
        for preset in ("ring", "mesh", "two-racks")
    },
    "network.lan": {"network": {"lan": {"bandwidth": "20 Mbit/s", "delay": "1 ms"}}},
    "network.limits": {"network": LIMITS},
    "network.stock_buffers": STOCK_BUFFERS,
    "network.stock_buffers.large_payload": STOCK_BUFFERS
    | {"workload": {"payload": "1.1 GB"}, "horizon": {"time": "60 s", "evaluate_every": "30 s", "rounds": 1}},
    "network.ring_pieces": RING_PIECES,
    "network.ring_pacing": RING_PIECES | {"network": RING_PIECES["network"] | {"tcp": {"ring_pacing": True}}},
    "network.later_loss": {"network": {"events": [{"at": "1 s", "site": "site4", "loss": "3%"}]}},
    "network.default_queues": {
        "network": {"links": {"bandwidth": "50 Mbit/s", "rtt": "2 ms"}, "lan": {"rtt": "20 ms"}},
        "workload": {"payload": "1 MB"},
    },
    "network.unused_links": {"network": UNUSED_LINK, **use_algorithm("prague")},
    "network.loss": {"network": {"links": LINK | {"loss": "3%"}}},
    "network.events": SLOW_LINK,
    "network.cut": {"network": {"events": [{"at": "0.3 s", "site": "site1", "cut": True, "duration": "0.5 s"}]}},
    "network.random_events": {"network": {"events": [{"every": "0.4 s", "slowdown": [2, 10]}]}},
    "network.events.idle_links": {"network": IDLE_LINKS},
    "network.trace": {"network": {"events": [{"trace": "./rates.csv", "site": "site4"}]}},
    "network.traffic": {"network": {"traffic": [{"between": ["w1", "w4"], "bandwidth": "6 Mbit/s"}]}},
    "network.streams": {"network": {"tcp": {"streams": 3}}},
    "network.reno": {"network": {"tcp": {"congestion": "reno"}, "links": LINK | {"loss": "3%"}}},
    "network.long_paths": {
        "network": {"links": {"bandwidth": "100 Mbit/s", "delay": "40 ms"}},
        "workload": {"payload": "10 MB"},
        "horizon": {"time": "12 s", "evaluate_every": "3 s"},
    },
    "network.flow_model": {"sim": {"model": "flow"}},
    "network.flow_model.window": {"sim": {"model": "flow"}, "network": {"tcp": {"buffer": "16 kB"}}},
    "network.flow_model.congestion": {
        "sim": {"model": "flow"},
        "network": {"preset": "two-racks", "links": None, "link": {"bandwidth": "100 Mbit/s", "delay": "40 ms"}},
        "workload": {"payload": "4 MB"},
        "horizon": {"time": "12 s", "evaluate_every": "3 s"},
    },
    "network.flow_model.plan": {
        "network": {"tcp": {"buffer": "default", "streams": 4}},
        "workload": {"data": None, "model": None, "lr": None, "parameters": "1B", "precision": "bf16"},
        "horizon": None,
        "torch": None,
    },
    "network.large_packets": LARGE_PACKETS,
    "network.no_slow_start": {"sim": {"slow_start": False}},
    "virtual.fedavg": VIRTUAL,
    "virtual.arithmetic": VIRTUAL | use_algorithm("powersgd"),
    "virtual.large_payload": VIRTUAL | PAYLOAD | {"horizon": {"rounds": 1}},
    "virtual.large_packets": VIRTUAL | LARGE_PACKETS,
    "virtual.lan": VIRTUAL | {"network": {"lan": {"bandwidth": "8 Mbit/s", "delay": "1 ms"}}},
    "virtual.limits": VIRTUAL | {"network": LIMITS},
    "virtual.stock_buffers": VIRTUAL | STOCK_BUFFERS,
    "virtual.events": VIRTUAL | SLOW_LINK,
    "virtual.fq_codel": VIRTUAL | {"network": {"links": LINK | {"qdisc": "fq_codel"}}},
    "virtual.limits_with_traffic": {
        **VIRTUAL,
        "network": {"traffic": [{"between": ["w1", "w4"], "bandwidth": "6 Mbit/s"}]},
        "horizon": {"rounds": 4},
    },
    "virtual.sdn": VIRTUAL | {"network": {"forwarding": "sdn"}},
    "virtual.programs": {
        **VIRTUAL,
        "algorithms": None,
        "programs": {"program": [{"run": "sh program.sh", "on": "w1"}]},
        "horizon": {"time": "5 s"},
    },
    "virtual.programs.start": {
        **VIRTUAL,
        "algorithms": None,
        "programs": {"program": [{"run": "sh start.sh", "on": "w1"}]},
        "horizon": {"time": "5 s"},
    },
    "virtual.programs.small_messages": {
        **VIRTUAL,
        "algorithms": None,
        "network": {"links": LINK | {"bandwidth": "200 kbit/s"}},
        "programs": {"program": [{"run": "bash connect.sh", "on": "w1"}]},
        "horizon": {"time": "5 s"},
    },
    "virtual.programs.timing_only": {
        **VIRTUAL,
        "algorithms": None,
        "programs": {"run": shlex.join((sys.executable, "timing.py")), "on": "w1", "timing_only": True},
        "compute": {"step": None, "flops": "10 GFLOP/s"},
        "horizon": {"time": "5 s", "target": None},
    },
    "virtual.programs.failures": {
        **VIRTUAL,
        "algorithms": None,
        "programs": {"program": [{"run": "sh program.sh", "on": "w1"}]},
        "failures": {"w1": {"at": "0.5 s", "duration": "1 s"}},
        "horizon": {"time": "5 s"},
    },
}


def merge(base: Case, changes: Case) -> Case:
    """Merge mappings recursively; None removes a key."""
    merged = dict(base)
    for key, value in changes.items():
        merged[key] = merge(base[key], value) if isinstance(value, dict) and isinstance(base.get(key), dict) else value
    return {key: value for key, value in merged.items() if value is not None}


@cache
def build_run(name: str) -> RunSpec:
    """Return the run of a case, or its first tuning trial."""
    sweep = read_document(Document(name, merge(BASE, CASES[name])), Path(__file__).parent / "inputs" / "reference.yaml")
    return (list_trials(sweep, Path(__file__).parent / "no-results") or sweep.runs)[0]
