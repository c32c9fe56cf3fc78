"""End-to-end test of a custom workload, its saved model and the files of a custom algorithm."""

import json

import pytest
import torch
from torch.utils.data import default_collate

import testbed as tb
from testbed.usercode.loader import import_file
from tests.support.cli import run_cli, run_without_report
from tests.support.custom_workload import SITES, SOURCE, make_sections

WRITER = """
from itertools import count
from pathlib import Path

from testbed.api import Algorithm


class Writer(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        for version in count(1):
            model = await node.train(model, 5)
            model = await node.all_reduce(node.workers, "models", model) / len(node.workers)
            node.snapshot(model, version)
            Path(f"{node.name}.txt").write_text(str(version))
"""


@pytest.mark.exhaustive
@pytest.mark.parametrize(
    ("engine", "settings"),
    [("sim", {"loss": ":focal"}), ("virtual", {"loss": ":focal"}), ("virtual", {"training_step": ":focal_step"})],
)
def test_saved_model_reproduces_score(tmp_path, engine, settings):
    (tmp_path / "user.py").write_text(SOURCE)
    (tmp_path / "writer.py").write_text(WRITER)
    sections = make_sections(
        {"margin": -4.8}, SITES, data=":augmented", model=":normed", save_model=True, **settings,
        metrics=[{"function": "./user.py:margin", "direction": "max"}],
    )  # fmt: skip
    sections |= {"engine": engine, "algorithms": ["fedavg", "./writer.py"], "torch": {"processes": 2}}
    (tmp_path / "custom.yaml").write_text(json.dumps(sections))
    if engine == "sim":  # one report covers the custom metric
        result = run_cli(tmp_path, "run", "custom.yaml")
    else:
        result = run_without_report(tmp_path, "custom.yaml")
    assert result.returncode == 0, result.stderr
    assert "margin -4.8" in result.stdout
    assert [file.relative_to(tmp_path).as_posix() for file in tmp_path.rglob("w1.txt")] == [
        "results/custom/writer/seed=1/w1.txt"
    ]
    results, user = tb.load(tmp_path / "results" / "custom"), import_file(tmp_path / "user.py")
    inputs, labels = default_collate([user.augmented()[1][index] for index in range(40)])
    for label, final in results.summary.set_index("algorithm")["final"].items():
        net = user.normed().eval()
        net.load_state_dict(results.state_dict(label))
        with torch.no_grad():
            assert user.margin(net(inputs), labels).item() == pytest.approx(final, abs=1e-5)
    assert len(results.models.merge(results.metrics)) == 2
