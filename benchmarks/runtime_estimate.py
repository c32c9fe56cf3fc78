"""Compare the estimates of `--dry-run` with the durations of runs.

    python benchmarks/runtime_estimate.py [MODEL ...]

Each run has one compute process. Both times cover the whole command, including its report.
"""

import sys
import tempfile
import time
from pathlib import Path

import yaml
from cpu_time import THIS_CHECKOUT, adopt_orphans, measure_python

from testbed.runner.loading import read_experiment
from testbed.runner.timed_forecast import TimedPredictor

MODELS = Path(__file__).resolve().with_name("runtime_models.py")
CASES = {  # algorithm and horizon
    "mlp": ("ssgd", {"epochs": 60}),
    "cnn": ({"fedavg": {"local_epochs": 1}}, {"rounds": 9}),
    "frozen": ("ssgd", {"epochs": 22}),
    "lstm": ("adpsgd", {"epochs": 60}),
    "transformer": ({"fedavg": {"fraction": 0.5}}, {"rounds": 36}),
    "separable": ("nbsync", {"epochs": 7}),
    "dilated": ("diloco", {"rounds": 3}),
}


def write_experiment(model: str, file: Path) -> None:
    algorithm, horizon = CASES[model]
    workload = {"data": f"{MODELS}:images", "model": f"{MODELS}:{model}", "normalise": True}
    experiment = {
        "network": {"preset": "star", "workers": 8, "links": {"bandwidth": "1 Gbit/s", "rtt": "10 ms"}},
        "workload": {**workload, "batch_size": 32, "lr": 0.01, "momentum": 0.9},
        "compute": {"step": "100 ms"},
        "algorithms": [algorithm],
        "horizon": {**horizon, "evaluate_every": "5 s", "target": "90%"},
        "torch": {"processes": 1},
        "engine": "sim",
    }
    file.write_text(yaml.safe_dump(experiment))


def main() -> None:
    adopt_orphans()
    for model in sys.argv[1:] or CASES:
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "x.yaml")
            write_experiment(model, file)
            runs = read_experiment(file).runs
            estimate = TimedPredictor(runs, runs, Path(folder)).predict(runs[0])
            start = time.perf_counter()
            cpu = measure_python(THIS_CHECKOUT, folder, "-m", "testbed", "run", file.name)
            wall = time.perf_counter() - start
            print(f"{model:12} estimate {estimate:4.0f} s, CPU {cpu:4.0f} s, wall-clock {wall:4.0f} s", flush=True)


if __name__ == "__main__":
    main()
