"""A notebook whose experiment uses its objects, and a Jupyter kernel in which to run it."""

from pathlib import Path

import nbformat
from nbclient import NotebookClient

from tests.support.timeout import TIMEOUT

CELLS = [
    """
import numpy as np
import torch
import torch.nn.functional as F
from torch import nn
from torch.utils.data import DataLoader, Dataset, random_split

import testbed as tb

torch.manual_seed(0)
inputs = torch.randn(120, 4)
labels = (inputs[:, 0] > 0).long()
mean = inputs.mean(0)
class_weights = torch.tensor([1.0, 2.0])
factor = np.array([0.5], np.float32)
""",
    """
class Rows(Dataset):
    def __init__(self, transform):
        self.transform = transform
        self.owners = {"PRIVATE" + name for name in ("-oslo", "-lima", "-pune", "-kobe")}

    def __len__(self):
        return len(inputs)

    def __getitem__(self, index):
        return self.transform(inputs[index]), labels[index]

train, test = random_split(Rows(lambda x: x - mean), [80, 40])
data = {"train": DataLoader(train, shuffle=True), "test": test}
""",
    """
class Net(nn.Module):
    def __init__(self):
        super(Net, self).__init__()
        self.layer = nn.Linear(4, 2)

    def forward(self, x):
        return self.layer(x)

model = Net()

def loss(outputs, targets):
    return F.cross_entropy(outputs, targets, weight=class_weights)
""",
    """
class Shrink(tb.Algorithm):
    async def worker(self, node):
        if node.rank == 0:
            node.snapshot(node.initial_model() * factor, 1)
        while True:
            await node.train(node.initial_model(), 2)
""",
    """
from pathlib import Path

def run(engine, cluster="", **sections):
    "Run the experiment, and return the algorithms that had to run."
    def list_finished():
        return {(path, path.stat().st_mtime_ns) for path in Path("results").glob("objects*/*/seed=*/DONE")}

    before = list_finished()
    experiment = {
        "name": "objects",
        "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "delay": "5 ms"}},
        "workload": {"data": data, "model": model, "loss": loss, "batch_size": 8, "lr": 0.1, "save_model": True},
        "compute": {"step": "20 ms"},
        "algorithms": ["ssgd", Shrink],
        "horizon": {"time": "0.4 s", "evaluate_every": "0.2 s"},
        "seeds": [1, 2],
    }
    tb.run(experiment | sections, engine=engine, cluster=cluster, progress=False)
    return sorted({path.parts[2] for path, _ in list_finished() - before})

def check_weights():
    for seed in (1, 2):
        (path,) = Path("results").glob(f"objects*/shrink/seed={seed}/final_model.pt")
        saved = torch.load(path)
        assert torch.equal(saved["layer.weight"], model.layer.weight * float(factor[0]))
""",
]


def run_in_new_kernel(directory: Path, *cells: str) -> None:
    """Execute `CELLS` and further cells. An exception in one of them is raised."""
    notebook = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(cell) for cell in (*CELLS, *cells)])
    NotebookClient(notebook, timeout=TIMEOUT, resources={"metadata": {"path": str(directory)}}).execute()
