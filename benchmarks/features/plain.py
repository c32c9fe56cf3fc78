"""The references of `features.py`: the least that a script would do for the same job.

python plain.py start | pandas | torch      import Typer, pandas or PyTorch
python plain.py csv                         read and encode the tables in sites/
python plain.py map                         draw a line chart
python plain.py read FOLDER                 read every table of the results
python plain.py draw FOLDER OUTPUTS         also draw a line chart, as PNG and PDF, for each PNG below OUTPUTS
python plain.py train FOLDER                take the steps and the ranked evaluations of all runs that begin with
FOLDER, on one model and one batch, and draw a chart
"""

import importlib
import io
import sys
from collections.abc import Callable
from pathlib import Path


def read_csv() -> None:
    """Read and encode the tables of all sites."""
    import pandas as pd

    pd.get_dummies(pd.concat(map(pd.read_csv, Path("sites").iterdir()))).to_numpy("float32")


def read(folder: str) -> None:
    """Read every table of the results."""
    import pandas as pd

    for file in Path(folder).rglob("*.parquet"):
        pd.read_parquet(file)


def draw(folder: str, outputs: str) -> None:
    """Read the results, and draw as many charts as the command did."""
    read(folder)
    for _ in Path(outputs).rglob("*.png"):
        draw_chart()


def draw_chart(formats: tuple[str, ...] = ("png", "pdf")) -> None:
    """Draw five curves."""
    import numpy as np
    from matplotlib.figure import Figure

    figure = Figure(figsize=(7, 3))
    axes = figure.subplots()
    axes.plot(np.random.default_rng(0).random((200, 5)).cumsum(0), label=list("abcde"))
    axes.legend()
    for kind in formats:
        figure.savefig(io.BytesIO(), format=kind, dpi=200)


def train(folder: str) -> None:
    """Repeat the computation of the finished runs."""
    from testbed.compute.determinism import enable_determinism

    enable_determinism()  # one thread
    import pandas as pd
    import torch

    from testbed.record.run_dir import RunDir
    from testbed.workload.backends.pytorch import convert_batch
    from testbed.workload.datasets.registry import get_dataset_info
    from testbed.workload.models.registry import build_model
    from testbed.workload.objective import Objective

    runs = [done.parent for root in Path().glob(f"{folder}*") for done in root.rglob("DONE")]
    spec = RunDir(runs[0]).spec.read()
    assert spec is not None
    workload = spec.workload
    info = get_dataset_info(workload.data)
    reader = Objective(workload, 1, 1).reader
    inputs, labels = convert_batch(info, reader.read_spread(workload.batch_size))
    test_inputs, _ = convert_batch(info, reader.read_test(0, reader.num_test_samples))
    model = build_model(workload.model, info)
    optimiser = torch.optim.SGD(model.parameters(), lr=1e-4)
    for run in runs:
        metrics = pd.read_parquet(run / "metrics.parquet")
        for _ in range(metrics["samples"].max() // workload.batch_size):
            optimiser.zero_grad()
            loss = torch.nn.functional.cross_entropy(model(inputs).flatten(0, -2), labels.flatten())
            loss.backward()
            optimiser.step()
        with torch.no_grad():
            for _ in range(metrics["time"].nunique()):
                for batch in test_inputs.split(250):
                    model(batch)
    draw_chart()


REFERENCES: dict[str, Callable[..., object]] = {
    "start": lambda: importlib.import_module("typer"),
    "pandas": lambda: importlib.import_module("pandas"),
    "torch": lambda: importlib.import_module("torch"),
    "csv": read_csv,
    "map": draw_chart,
    "read": read,
    "draw": draw,
    "train": train,
}

if __name__ == "__main__":
    REFERENCES[sys.argv[1]](*sys.argv[2:])
