"""Loaders behave as in a plain script, or a warning names the line to move."""

import sys

import pytest

from testbed.workload.datasets.registry import load_dataset, refresh_dataset
from testbed.workload.loader_checks import find_loader_caveats
from tests.support.custom_workload import make_run

SOURCE = """import numpy as np, torch
{top}
def load():
    {statement}
    x, y = np.arange(80.0).reshape(40, 2), np.arange(40) % 2
    return dict(train_inputs=x[:30], train_labels=y[:30], test_inputs=x[30:], test_labels=y[30:])
def build():
    {use}
    return torch.nn.Linear(2, 2)
"""
MAPPED = """
import enum
from datasets import Dataset
import numpy as np
FACTOR = {factor}
UNPICKLABLE = (x for x in "ab")
class Mode(enum.Enum):
    A = 1
MODE = Mode.A if {processes} else None
def prepare(row, mode=MODE):
    assert mode is MODE
    return dict(features=[FACTOR * row["x"] + {offset}, 1.0])
def load():
    rows = Dataset.from_csv("{directory}/rows.csv", cache_dir="{directory}/hf").map(prepare, num_proc={processes})[:]
    x, y = np.array(rows["features"]), np.array(rows["y"])
    return dict(train_inputs=x[:4], train_labels=y[:4], test_inputs=x[4:], test_labels=y[4:])
"""


def list_actions(directory, top="", statement="pass", use="pass"):
    (directory / "user.py").write_text(SOURCE.format(top=top, statement=statement, use=use))
    run = make_run(directory, data=":load", model=":build")
    return [caveat.action for caveat in find_loader_caveats(run.workload)]


@pytest.mark.parametrize(
    ("top", "statement", "use", "is_lost"),
    [
        ("MEAN = 0", "global MEAN; MEAN = 3", "float(MEAN)", True),
        ("WORDS = {}", "WORDS.setdefault('a', 0)", "len(WORDS)", True),
        ("class Config: mean = 0", "Config.mean = 3", "Config.mean", True),
        ("MEAN = 0", "MEAN = 3", "float(MEAN)", False),
        ("MEAN = None", "global MEAN; MEAN = 3", "float(MEAN)", False),  # the run then calls the loader
        ("MEAN = 0", "global MEAN; MEAN = 3", "load(), MEAN", False),
        ("CONFIG = {'a': 1}", "CONFIG['b'] = 3", "CONFIG['a']", False),
        ("CONFIG = {'a': 1}", "CONFIG.update(b=3)", "CONFIG['a']", False),
        ("STD = torch.ones(1)", "std = STD.add(1)", "STD", False),
        ("LOG = []", "LOG.append(1)", "LOG.append(2)", False),
        ("", "np.append([1], 2)", "np.ones(2)", False),
    ],
)
def test_global_that_runs_do_not_see_is_named(tmp_path, top, statement, use, is_lost):
    actions = list_actions(tmp_path, top, statement, use)
    assert ["line 4 of user.py" in action for action in actions] == [True] * is_lost


@pytest.mark.parametrize(
    ("seed", "statement", "is_lost"),
    [
        ("np.random.seed(42)", "np.random.permutation(9)", True),
        ("torch.manual_seed(SEED)", "torch.randperm(9)", True),
        ("torch.manual_seed(1)", "np.random.permutation(9)", False),
        ("np.random.seed(42)", "np.random.seed(42); np.random.permutation(9)", False),
    ],
)
def test_seed_that_the_loader_does_not_get_is_named(tmp_path, monkeypatch, seed, statement, is_lost):
    (tmp_path / "script.py").write_text(seed)
    monkeypatch.setattr(sys.modules["__main__"], "__file__", str(tmp_path / "script.py"), raising=False)
    assert list_actions(tmp_path, statement=statement) == [f"move {seed} to the start of load()"] * is_lost


def test_loader_from_a_notebook_can_call_display(tmp_path, capfd):
    list_actions(tmp_path, statement="display([6 * 7])")
    assert "[42]" in "".join(capfd.readouterr())


@pytest.mark.exhaustive
@pytest.mark.parametrize("processes", [None, 2])
def test_edit_of_a_mapped_function_takes_effect(tmp_path, monkeypatch, processes):
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    (tmp_path / "rows.csv").write_text("x,y\n" + "".join(f"{x}.0,{x % 2}\n" for x in range(6)))
    name = f"{tmp_path}/user.py:load"
    for factor, offset in [(1, 0), (1, 5), (3, 5)]:
        source = MAPPED.format(factor=factor, offset=offset, directory=tmp_path, processes=processes)
        (tmp_path / "user.py").write_text(source)
        refresh_dataset(name)
        assert load_dataset(name).train_inputs[:, 0].tolist() == [factor * x + offset for x in range(4)]
