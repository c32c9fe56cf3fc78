"""Tests for the export of a notebook's objects: what arrives, what identifies it, and what is refused."""

import os
import pickle
import sys
from dataclasses import replace
from itertools import count
from pathlib import Path
from textwrap import dedent
from types import ModuleType

import numpy as np
import pytest
import torch

from testbed.errors import UserError
from testbed.runner.cluster import code_bundle
from testbed.scripting.experiment import build_document, parse_experiment
from testbed.usercode.loader import load_function
from testbed.usercode.manifest import Manifest
from testbed.usercode.objects.loading import find_objects
from testbed.usercode.reference import Reference
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.models.registry import build_model
from tests.unit.scripting.test_scripting import SECTIONS

IMPORTS = """
import copy, collections, dataclasses, functools, threading
import numpy as np
import torch
import torch.nn.functional as F
from torch import nn
from torch.utils.data import DataLoader, Dataset, TensorDataset, random_split
torch.manual_seed(0)
"""
NET = """
class Net(nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = nn.Linear(2, 2)

    def forward(self, x):
        return self.layer(x) * scale

scale = torch.tensor([2.0, 3.0])
value = Net()
"""


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Function that runs code in a new `__main__`, and returns its globals."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    numbers = count()

    def run(code):
        module = ModuleType("__main__")
        module.__file__ = str(tmp_path / f"cell{next(numbers)}.py")
        Path(module.__file__).write_text(IMPORTS + dedent(code))
        monkeypatch.setitem(sys.modules, "__main__", module)
        exec(compile(Path(module.__file__).read_text(), module.__file__, "exec"), vars(module))
        return vars(module)

    return run


def export(**workload):
    return build_document({"workload": workload}).value["workload"]


def export_value(start, code):
    """Export a function that returns the global `value`."""
    return export(data=start(dedent(code) + "\ndef read():\n    return value\n")["read"])["data"]


def get_objects(reference):
    return find_objects(Reference.parse(reference).file)


def build(reference):
    return build_model(reference, get_dataset_info("digits"))


UNCHANGED = [
    NET,
    "value = torch.randn(3).bfloat16(), torch.eye(3).to_sparse(), torch.empty(0, 2), torch.tensor(True)",
    "value = np.arange(6).reshape(2, 3).T, np.array(['a', None]), np.float32(2), float('nan')",
    "value = nn.utils.spectral_norm(nn.Linear(2, 2)), nn.LazyLinear(2), nn.LSTM(2, 2)",
    "value = nn.utils.parametrizations.weight_norm(nn.Linear(2, 2))",
    "value = DataLoader(random_split(TensorDataset(torch.randn(4)), [3, 1])[0], generator=torch.Generator())",
    "mean = torch.ones(2)\nvalue = [lambda x: F.relu(x - mean), functools.partial(F.dropout, p=0.1)]",
    "Pair = collections.namedtuple('Pair', 'x y')\nvalue = Pair(1, torch.float16)",
    "@dataclasses.dataclass\nclass Config:\n    size: int\nvalue = Config(3)",
    "def make():\n    class Local(Dataset):\n        def __len__(self): return 2\n    return Local()\nvalue = make()",
]


@pytest.mark.parametrize("code", UNCHANGED)
def test_equal_objects_have_one_reference_and_arrive(start, code):
    reference = export_value(start, code)
    kind = type(sys.modules["__main__"].value)
    assert export_value(start, "# Other lines, addresses and numbers of hooks.\n" + code) == reference
    assert type(load_function(reference)()).__name__ == kind.__name__


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("value = {0, 8, 16}", "value = {16, 8, 0}"),  # they collide, so their order is that of insertion
        ("value = np.zeros(1), 'ab', 'ab'", "value = np.zeros(1), 'ab', ''.join('ab')"),
        ("value = torch.arange(9)[:3]", "value = torch.arange(3)"),
        (NET, NET + "value(torch.ones(2)).sum().backward()"),
    ],
)
def test_identity_ignores_what_changes_only_the_pickle(start, first, second):
    assert export_value(start, first) == export_value(start, second)


@pytest.mark.parametrize(
    ("code", "old", "new"),
    [
        (NET, "3.0", "3.5"),
        (NET, "* scale", "/ scale"),
        (NET + "value.layer.bias.data[1] += 0", "+= 0", "+= 1e-6"),
        (NET + "value.layer.bias.requires_grad = True", "True", "False"),
        (NET + "Net.offset = 1", "offset = 1", "offset = 2"),
        ("value = torch.zeros(2, 3)", "2, 3", "3, 2"),
        ("value = torch.zeros(2, dtype=torch.int32)", "int32", "float32"),
        ("value = np.zeros(5000)\nvalue[2500] = 1", "= 1", "= 2"),
        ("x = torch.ones(2)\nvalue = x, x", "x, x", "x, x.clone()"),
        ("value = nn.Dropout(0.1)", "0.1", "0.2"),
        ("value = lambda x: x + 1", "x + 1", "x - 1"),
        ("k = 1\nvalue = lambda xs: map(lambda x: x + k, xs)", "k = 1", "k = 2"),
        ("value = (lambda k: lambda x: x + k)(1)", "(1)", "(2)"),
    ],
)
def test_any_change_gives_another_digest(start, code, old, new):
    references = [export_value(start, text) for text in (code, code.replace(old, new))]
    digests = {Manifest.from_references({"data": reference}).files[0].digest for reference in references}
    assert len(digests) == 2


def test_each_build_has_the_weights_of_the_module(start):
    names = start(NET + "def wrap():\n    return nn.Sequential(value)")
    inputs = torch.tensor([1.0, -1.0])
    expected = names["value"](inputs)
    for model in (names["value"], names["wrap"]):
        reference = export(model=model)["model"]
        for _ in range(2):
            net = build(reference)
            assert torch.equal(net(inputs), expected)
            torch.nn.init.zeros_(next(net.parameters()))


def test_hooks_survive_those_of_another_process(start, monkeypatch):
    monkeypatch.setattr(torch.utils.hooks.RemovableHandle, "next_id", 0)
    code = "value = nn.LazyLinear(1, bias=False)\nvalue.register_forward_hook(lambda module, x, y: y * 0 + 7)"
    reference = export(model=start(code)["value"])["model"]
    torch.utils.hooks.RemovableHandle.next_id = 0
    net = build(reference)
    for _ in range(3):
        net.register_forward_hook(lambda module, inputs, outputs: None)
    assert [net(torch.ones(2)).item() for _ in range(2)] == [7, 7]


def test_parametrised_module_computes_the_same(start):
    module = start("value = nn.utils.parametrizations.orthogonal(nn.Linear(3, 3))")["value"]
    assert torch.equal(build(export(model=module)["model"])(torch.ones(3)), module(torch.ones(3)))


def test_globals_keep_their_classes_and_what_they_share(start):
    code = """
    class Rows(Dataset):
        noise = torch.randn(2)

        def __len__(self):
            return len(everything.items)

    everything = Rows()
    everything.items = [1, 2, 3]
    train, test = random_split(everything, [2, 1])
    Rows.scale = 5

    def load():
        return isinstance(train.dataset, Rows), train.dataset is test.dataset, Rows.scale, Rows.noise.tolist()
    """
    names = start(code)
    assert load_function(export(data=names["load"])["data"])() == (True, True, 5, names["Rows"].noise.tolist())


def test_nested_class_is_that_of_the_source(start):
    code = "class Outer:\n    class Inner:\n        def get(self): return Outer\nvalue = Outer.Inner()"
    inner = load_function(export_value(start, code))()
    assert type(inner) is inner.get().Inner


def test_objects_of_two_versions_of_a_class_keep_their_own(start):
    code = "class Step:\n    def get(self): return {}\n{} = Step()\n"
    reference = export_value(start, code.format(1, "old") + code.format(2, "new") + "value = old, new")
    assert [item.get() for item in load_function(reference)()] == [1, 2]


def test_rows_of_a_tensor_are_stored_once(start):
    reference = export_value(start, "value = list(torch.arange(100_000.0).reshape(100, -1))")
    assert get_objects(reference).stat().st_size < 1.1 * 400_000
    assert load_function(reference)()[7][3] == 7003


def test_mapped_array_stays_in_its_file(start, tmp_path):
    np.save(tmp_path / "big.npy", np.arange(100_000))
    reference = export_value(start, f"value = np.load({str(tmp_path / 'big.npy')!r}, mmap_mode='r')")
    assert get_objects(reference).stat().st_size < 1000
    assert load_function(reference)()[-1] == 99_999


def test_long_constant_stays_out_of_the_source(start):
    reference = export_value(start, "value = ['patient ' + str(n) for n in range(500)]")
    assert "patient" not in Reference.parse(reference).file.read_text()
    assert load_function(reference)()[499] == "patient 499"


def test_manifest_has_the_module_of_an_object_but_not_its_pickle(start, tmp_path, monkeypatch):
    (tmp_path / "my_layers.py").write_text("from torch import nn\nclass Wide(nn.Linear): ...\n")
    monkeypatch.syspath_prepend(tmp_path)
    reference = export(model=start("import my_layers\nvalue = my_layers.Wide(2, 2)")["value"])["model"]
    manifest = Manifest.from_references({"model": reference})
    assert [file.name for file in manifest.files] == ["model_object.py", "my_layers.py"]
    assert str(get_objects(reference)) in manifest.list_mounts()


def test_callables_and_labelled_objects_of_a_matrix(start):
    names = start("loss = nn.L1Loss(reduction='sum')\ndata = TensorDataset(torch.ones(3))")
    assert load_function(export(loss=names["loss"])["loss"])(torch.ones(3), torch.zeros(3)) == 3
    matrix = {"workload.data": {"pair": (names["data"], names["data"]), "built-in": "digits"}}
    axis = build_document({"matrix": matrix}).value["matrix"]["workload.data"]
    assert [len(split) for split in load_function(axis["pair"])()] == [3, 3]
    assert axis["built-in"] == "digits"
    with pytest.raises(UserError, match=r"the objects of workload\.data need labels"):
        build_document({"matrix": {"workload.data": [names["data"], "digits"]}})


@pytest.mark.parametrize("data", [{"files": "a.csv", "label": "y", "drop": ["id"]}, {"train": "a.csv"}, ["a.csv"]])
def test_settings_are_not_taken_for_data(data):
    assert export(data=data) == {"data": data}


@pytest.mark.parametrize(
    ("code", "key", "message"),
    [
        ("other = TensorDataset()\nother.lock = threading.Lock()", "data", "workload.data is an object of type Tens"),
        ("def other(x, y):\n    return value.layer.weight.sum()", "loss", "other uses value, an object of type Net"),
        ("other = lambda x, y, p=value.layer.bias: p.sum()", "loss", "with the parameters of workload.model"),
        ("other = torch.optim.SGD(value.parameters())", "optimizer", "pass its class as optimizer"),
        ("@functools.cache\ndef f(): ...\ndef other():\n    return f()", "data", "other uses f, an object of type"),
        ("other = nn.Linear(1, 1)\nother.bias.register_hook(abs)", "loss", "would lose its gradient hook"),
        ("other = object()", "loss", "cannot be used in an experiment"),
    ],
)
def test_refusals(start, code, key, message):
    names = start(NET + code)
    with pytest.raises(UserError, match=message):
        export(model=names["value"], **{key: names["other"]})


def test_refuses_a_loss_that_uses_the_module_of_a_factory(start):
    names = start(NET + "def build():\n    return value\ndef loss():\n    return value.layer.bias.sum()")
    with pytest.raises(UserError, match="loss uses value, an object of type Net with the parameters of"):
        export(loss=names["loss"], model=names["build"])


def test_copy_of_the_model_and_its_frozen_layers_may_be_used(start):
    code = """
teacher = copy.deepcopy(value)
bias = value.layer.bias.requires_grad_(False)
def loss():
    return teacher.layer.bias - bias
"""
    names = start(NET + code)
    assert load_function(export(model=names["value"], loss=names["loss"])["loss"])().tolist() == [0, 0]


def test_unused_objects_expire_and_are_stored_again(start):
    old = export_value(start, "value = np.ones(1)")
    recent = export_value(start, "value = np.ones(2)")
    os.utime(get_objects(old), (0, 0))
    export_value(start, "value = np.ones(3)")
    assert pickle.loads(get_objects(recent).read_bytes()).shape == (2,)
    with pytest.raises(UserError, match="not in the cache; run the experiment from Python"):
        load_function(old)
    assert export_value(start, "value = np.ones(1)") == old
    assert load_function(old)().shape == (1,)


def test_worker_needs_its_own_copy_of_large_objects(start, monkeypatch):
    model = start("model = nn.Sequential(nn.Flatten(), nn.Linear(64, 10))")["model"]
    (run,) = parse_experiment({"name": "x", **SECTIONS}, "sim").runs
    run = replace(run, workload=replace(run.workload, **export(model=model)))
    monkeypatch.setattr(code_bundle, "MAX_INPUT_BYTES", 1000)
    bundles = code_bundle.pack(run)
    assert [Path(name).suffix for bundle in bundles for name in bundle.files] == [".py"]

    mirrored = code_bundle.unpack(run, bundles).workload.model  # as with a shared home directory
    assert mirrored != run.workload.model
    assert torch.equal(build(mirrored)[1].weight, model[1].weight)
    get_objects(run.workload.model).unlink()
    with pytest.raises(UserError, match=r"model_object reads .*pickle, which is not uploaded; copy it"):
        code_bundle.unpack(run, bundles)
