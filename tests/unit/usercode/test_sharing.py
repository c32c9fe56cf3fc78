"""Tests that `isinstance` holds between the user's data, model and algorithm, as it does in one Python process."""

import subprocess
import sys
from pathlib import Path
from textwrap import indent

import pytest
import torch

from testbed import load_algorithm
from testbed.errors import UserError
from testbed.scripting.experiment import build_document
from testbed.usercode.loader import call_user_function, import_file, load_function, unload
from testbed.workload.datasets.user.lazy import open_source
from tests.unit.usercode.test_objects import build, start  # noqa: F401

LAYERS = """
class Head(nn.Linear):
    pass

class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.body = nn.Linear(2, 3)
        self.head = Head(3, 2)

    def forward(self, x):
        return self.head(self.body(x))
"""
ALGORITHM = """
from testbed import Algorithm

class Mine(Algorithm):
    kinds = [{}]
"""
ORDERS = pytest.mark.parametrize("is_algorithm_first", [True, False])


@pytest.fixture(autouse=True)
def _unload():
    unload()
    yield
    unload()


@pytest.fixture
def export(start):  # noqa: F811
    """Function that exports a notebook's `model` and `data`, and an algorithm that names some `kinds`."""

    def run(code, kinds):
        names = start(code + ALGORITHM.format(kinds))
        workload = {key: names[key] for key in ("model", "data") if key in names}
        document = build_document({"workload": workload, "algorithms": [names["Mine"]]}).value
        return document["workload"] | {"algorithm": Path(document["algorithms"][0])}

    return run


def get_kinds(references):
    return import_file(references["algorithm"]).Mine.kinds


@ORDERS
@pytest.mark.parametrize("model", ["model = Net()", "model = Net", "def model():\n    return Net()"])
def test_algorithm_finds_the_layers_of_each_build(export, model, is_algorithm_first):
    references = export(LAYERS + model, "Head, Net")
    if is_algorithm_first:
        get_kinds(references)
    first, second = build(references["model"]), build(references["model"])
    head, net = get_kinds(references)
    assert type(first) is type(second) is net
    assert [name for name, layer in second.named_modules() if isinstance(layer, head)] == ["head"]
    assert first.head.weight.data_ptr() != second.head.weight.data_ptr()


@ORDERS
def test_each_build_trains_its_own_copy_of_a_global_tensor(export, is_algorithm_first):
    code = """
start = torch.ones(2)
class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.weight = nn.Parameter(start)

    def forward(self):
        return self.weight - start
model = Net
"""
    references = export(code, "Net")
    if is_algorithm_first:
        get_kinds(references)
    nets = [build(references["model"]) for _ in range(2)]
    nets[1].weight.data += 3
    nets.append(build(references["model"]))
    assert [net().tolist() for net in nets] == [[0, 0], [3, 3], [0, 0]]
    assert {type(net) for net in nets} == set(get_kinds(references))


@pytest.mark.parametrize(("old", "new"), [("k = 1", "k = 2"), ("ones", "zeros"), ("k +", "k -")])
def test_versions_of_a_class_stay_apart(export, old, new):
    code = "k = 1\nt = torch.ones(())\ndef f(): return k + t\nclass Box:\n    def get(self): return f().item()\n"
    boxes = [get_kinds(export(text, "Box"))[0] for text in (code, code.replace(old, new))]
    assert [box().get() for box in boxes] == [2, {"k = 2": 3, "zeros": 1, "k -": 0}[new]]


@pytest.mark.parametrize(
    "batch",
    [
        "@dataclasses.dataclass\nclass Batch:\n    x: int",
        "import typing\nclass Batch(typing.NamedTuple):\n    x: int",
        "Batch = collections.namedtuple('Batch', 'x')",
        "import enum\nBatch = enum.Enum('Batch', 'a b')",
    ],
)
def test_batch_type_is_shared_after_a_restart_and_an_edit_of_the_algorithm(export, batch):
    code = f"{batch}\ndata = [Batch(1)]\ndef model():\n    return Batch\n"
    before, after = export(code, "Batch"), export(code, "Batch, int")
    assert (before["data"], before["model"]) == (after["data"], after["model"])
    kind = get_kinds(after)[0]
    assert type(load_function(after["data"])()[0]) is kind is load_function(after["model"])()


def define_in_function(code):
    return f"def make(k=2):\n{indent(code, '    ')}\n    return Batch\nBatch = make()\n"


@pytest.mark.parametrize(
    "batch",
    [
        "@dataclasses.dataclass\nclass Batch:\n    x: int",
        "@dataclasses.dataclass(frozen=True, slots=True)\nclass Batch:\n    x: int\n    def get(self): return k",
        "from typing import NamedTuple\nclass Batch(NamedTuple):\n    x: torch.Tensor",
        "Batch = collections.namedtuple('Batch', 'x')",
        "class Base: ...\nclass Batch(Base):\n    def __init__(self, x): self.x = x",
    ],
)
@pytest.mark.parametrize("rows", ["[Batch(1)]", "wrap(Batch)"])
def test_batch_type_from_inside_a_function_is_shared(export, batch, rows):
    code = f"""{define_in_function(batch)}
def wrap(kind):
    class Rows(Dataset):
        def __getitem__(self, index): return kind(1)
    return Rows()
data = {rows}
"""
    before, after = export(code, "Batch"), export(code, "Batch, int")
    assert before["data"] == after["data"]
    row = load_function(after["data"])()[0]
    assert (type(row), row.x) == (get_kinds(after)[0], 1)


@pytest.mark.parametrize(
    "body",
    [
        "x: int = k + 1\ndef get(self): return self.x",
        "def get(self):\n    nonlocal k\n    k += 1\n    return k",
        "class Part: ...\npart: object = dataclasses.field(default_factory=Part)\n"
        "def get(self): return 3 * isinstance(self.part, self.Part)",
    ],
)
def test_batch_type_that_needs_its_function_still_arrives(export, body):
    code = define_in_function(f"@dataclasses.dataclass\nclass Batch:\n{indent(body, '    ')}")
    assert load_function(export(code + "data = [Batch()]", "")["data"])()[0].get() == 3


@pytest.mark.parametrize("change", ["Batch.table['x'] = 3", "Batch.table.update(x=3)"])
@pytest.mark.parametrize("define", [define_in_function, "{}\n".format], ids=["local", "top level"])
def test_class_keeps_what_was_put_into_its_attribute(export, define, change):
    code = define(f"class Batch:\n    table = {{}}\n    def get(self): return self.table.get('x')\n{change}")
    assert load_function(export(code + "data = [Batch()]", "")["data"])()[0].get() == 3


def test_local_class_keeps_what_its_constructor_stored_in_it(export):
    body = "table = {}\ndef __init__(self): self.table['x'] = 3\ndef get(self): return self.table.get('x')"
    code = define_in_function(f"class Batch:\n{indent(body, '    ')}")
    assert load_function(export(code + "data = [Batch()]", "")["data"])()[0].get() == 3


def test_variable_of_a_local_class_may_shadow_a_global(export):
    code = define_in_function("class Batch:\n    def get(self): return k")
    code += "k = 10\nclass Outer:\n    def get(self): return k * self.inner.get()\n"
    code += "data = [Outer()]\ndata[0].inner = Batch()"
    assert load_function(export(code, "")["data"])()[0].get() == 20


def test_batch_types_of_one_function_keep_their_own_variables(export):
    code = define_in_function("@dataclasses.dataclass\nclass Batch:\n    def get(self): return k")
    rows = load_function(export(code + "data = [Batch(), make(5)()]", "")["data"])()
    assert [row.get() for row in rows] == [2, 5]


@ORDERS
@pytest.mark.parametrize("change", ["sizes.append(7)", "global sizes; sizes = [7]"])
def test_shared_class_sees_what_the_loader_sets(export, change, is_algorithm_first):
    code = f"""
from testbed import Algorithm
sizes = []
class Rows:
    def get(self): return sizes
def data():
    {change}
    return Rows()
class Other(Algorithm):
    def get(self): return Rows
"""
    references = export(code, "")
    other = Path(build_document({"algorithms": [sys.modules["__main__"].Other]}).value["algorithms"][0])
    if is_algorithm_first:
        import_file(other)
    for _ in range(2):
        import_file.cache_clear()  # as before each call of a loader
        rows = call_user_function(references["data"], "loading")
        assert type(rows) is import_file(other).Other.get(None)
        assert rows.get() == [7]


def test_shared_class_sees_what_the_factory_sets(export):
    code = """
sizes = {"width": 1}
class Net(nn.Linear):
    def __init__(self):
        super().__init__(sizes["width"], 1)
def model():
    sizes["width"] = 5
    return Net()
"""
    references = export(code, "Net")
    (kind,) = get_kinds(references)
    net = build(references["model"])
    assert (type(net), net.in_features) == (kind, 5)


BACKBONE = """
backbone = nn.Linear(2, 2).requires_grad_(False)
class Net(nn.Sequential):
    def __init__(self):
        super().__init__(backbone, Head(2, 2))

    def uses_own(self):
        return self[0] is backbone
model = Net
"""


def test_class_with_global_weights_keeps_those_of_its_build(export):
    references = export(LAYERS + BACKBONE, "Head")
    first, second = build(references["model"]), build(references["model"])
    assert first[0] is not second[0]
    assert (first.uses_own(), second.uses_own()) == (True, True)
    assert [type(first[1])] == get_kinds(references)


@pytest.mark.parametrize(
    ("code", "fix"),
    [
        (LAYERS + BACKBONE, "holds weights.*pass that value to its constructor"),
        ("def f():\n    class Net(nn.Linear): ...\n    return Net\nNet = f()\nmodel = Net(1, 1)", "at the top level"),
    ],
)
def test_class_that_cannot_be_shared_is_refused(export, code, fix):
    with pytest.raises(UserError, match=f"cannot share its class Net.*{fix}"):
        export(code, "Net")


FILE = """
from dataclasses import dataclass, field
import torch
from torch import nn
from torch.utils.data import Dataset

LAYERS = {}
ORDER = torch.randperm(20)

def register(cls):
    LAYERS[cls.__name__] = cls
    return cls

@register
class Head(nn.Linear):
    def __init__(self):
        super().__init__(2, 2)

@dataclass
class Batch:
    x: list = field(default_factory=list)

class Rows(Dataset):
    noise = torch.rand(())

    def __len__(self):
        return 20

    def __getitem__(self, index):
        return Batch([ORDER[index].item(), self.noise.item()])

def load():
    return {"train": Rows(), "test": Rows()}

def build():
    return LAYERS["Head"]()
"""


@ORDERS
@pytest.mark.parametrize("module", ["net", "parts.net", "package.net"])
def test_algorithm_imports_the_classes_of_the_workloads_file(tmp_path, module, is_algorithm_first):
    file = tmp_path / f"{module.replace('.', '/')}.py"
    file.parent.mkdir(exist_ok=True)
    file.write_text(FILE)
    if module == "package.net":
        file.with_name("__init__.py").write_text("from .net import Head\nWIDTH = 2")
        file.write_text("from . import __name__ as package\n" + FILE)
    (tmp_path / "mine.py").write_text(f"from {module} import Batch, Head\nKINDS = Head, Batch")
    if not is_algorithm_first:
        build(f"{file}:build")
    kinds = import_file(tmp_path / "mine.py").KINDS
    batch = open_source(f"{file}:load").parts[0].dataset[0]
    assert (type(build(f"{file}:build")), type(batch)) == kinds
    torch.manual_seed(0)  # the import must not change the data
    assert batch.x == [torch.randperm(20)[0].item(), torch.rand(()).item()]


def test_one_file_holds_the_workload_and_the_algorithm(tmp_path):
    file = tmp_path / "all.py"
    file.write_text(FILE + ALGORITHM.format("Head, Batch") + "    async def worker(self, node): ...\n")
    kinds = load_algorithm(file).kinds
    batch = open_source(f"{file}:load").parts[0].dataset[0]
    assert [type(build(f"{file}:build")), type(batch)] == kinds


SCRIPT = """
import testbed as tb
import torch
from torch import nn
{layers}

class Marker(tb.Algorithm):
    uses_torch = True

    async def worker(self, node):
        net = node.build_model()
        optimiser = node.build_optimiser(net)
        for version in range(1, 1000):
            async for batch in node.batches(1):
                optimiser.zero_grad()
                node.loss(net, batch).backward()
                optimiser.step()
            assert [name for name, layer in net.named_modules() if isinstance(layer, Head)] == ["head"]
            node.snapshot(net, version)

if __name__ == "__main__":
    inputs = torch.randn(80, 2)
    rows = torch.utils.data.TensorDataset(inputs, (inputs[:, 0] > 0).long())
    experiment = tb.Experiment(
        "heads",
        network={{"preset": "star", "workers": 1, "links": {{"bandwidth": "10 Mbit/s", "delay": "1 ms"}}}},
        workload={{"data": rows, "model": {model}, "batch_size": 8, "lr": 0.1}},
        compute={{"step": "20 ms"}},
        algorithms=[{algorithm}],
        horizon={{"time": "0.2 s", "evaluate_every": "0.1 s"}},
    )
    assert len(tb.run(experiment, engine="sim").curves) > 1
"""


@pytest.mark.parametrize(
    ("layers", "model", "algorithm"),
    [(LAYERS, "Net()", "Marker"), ("from net import Head", "'./net.py:Net'", "'./mine.py'")],
    ids=["script", "files"],
)
def test_loop_finds_its_layers_in_a_run(tmp_path, monkeypatch, layers, model, algorithm):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "net.py").write_text("from torch import nn\n" + LAYERS)
    (tmp_path / "mine.py").write_text(SCRIPT.format(layers=layers, model=model, algorithm=algorithm))
    result = subprocess.run([sys.executable, "mine.py"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
