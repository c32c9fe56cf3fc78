"""Tests that a loader works as in a script, cannot disturb its caller, and gives the same data every time."""

import io
import json
import os
import signal
import subprocess
import sys
import textwrap
from pathlib import Path

import numpy as np
import pytest

from testbed.spec.parsing.diagnostics import SpecError
from testbed.usercode.errors import UserCodeError
from testbed.workload.checks import find_workload_caveats
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.registry import get_dataset_digest, get_dataset_info, install_dataset, load_dataset
from testbed.workload.objective import Objective
from tests.support.custom_workload import SITES, make_run, make_sections
from tests.support.timeout import TIMEOUT

SOURCE = """
import getpass, io, multiprocessing, os, random, signal, sys, time
import numpy as np

def double(value):
    return 2 * value

def load():
    value = 1
{body}
    x, y = value + np.arange(40.0)[:, None] ** 2, np.arange(40) % 2
    return dict(train_inputs=x, train_labels=y, test_inputs=-x, test_labels=y)
"""
FACTORY = """
def linear():
    import torch
    return torch.nn.Sequential(torch.nn.Linear(1, 3), torch.nn.Linear(3, WIDTH))
"""
SHUFFLED = """
import os, random, torch

def load():
    samples = [(torch.randn(4), index % 3) for index in range(90)]
    random.Random(os.environ.get("ORDER")).shuffle(samples)
    return samples
"""


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch, unconfined):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.chdir(tmp_path)


def write(body, rest=""):
    Path("user.py").write_text(SOURCE.format(body=textwrap.indent(body, "    ")) + rest)
    return f"{Path.cwd()}/user.py:load"


def load_value(body):
    return load_dataset(write(body)).train_inputs[0, 0]


def run_python(*arguments, hash_seed="1"):
    environment = os.environ | {"PYTHONHASHSEED": hash_seed}
    return subprocess.check_output([sys.executable, *arguments], env=environment, text=True, timeout=TIMEOUT)


def test_hash_seed_is_zero():
    assert load_value("value = hash('a') % 9973") == int(run_python("-c", "print(hash('a') % 9973)", hash_seed="0"))


def test_global_rngs_repeat():
    name = write("import torch\nvalue = random.random() + np.random.rand() + torch.rand(()).item()")
    digests = set()
    for _ in range(2):
        install_dataset(name)
        digests.add(get_dataset_digest(name))
    assert len(digests) == 1


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_pool_takes_the_loaders_function(method):
    body = f"with multiprocessing.get_context('{method}').Pool(1) as pool:\n    value = sum(pool.map(double, [1, 2]))"
    assert load_value(body) == 6


def test_streams_and_prompts_are_the_callers(monkeypatch, capsys):
    monkeypatch.setattr("sys.stdin", io.StringIO("100\n20\nunread\n"))
    monkeypatch.setattr("getpass.getpass", lambda prompt: "3")
    body = "value = int(input('size? ')) + int(sys.stdin.readline()) + int(getpass.getpass())\n"
    assert load_value(body + "sys.stdout = io.TextIOWrapper(sys.stdout.buffer, 'utf-8')\nprint('Zürich')") == 123
    load_value("print('again')")
    assert capsys.readouterr().out == "size? Zürich\nagain\n"
    assert sys.stdin.read() == "unread\n"


def test_factory_sees_the_loaders_globals_but_not_its_torch_settings(tmp_path):
    settings = "import torch\ntorch.set_grad_enabled(False)\ntorch.set_default_dtype(torch.float64)"
    write(f"global WIDTH\nWIDTH = 2\n{settings}", FACTORY)
    run = make_run(tmp_path, data=":load")
    first, second = Objective.from_run(run), Objective.from_run(run)  # only the first calls the loader
    assert first.dimension == (3 + 3) + (6 + 2)
    assert np.array_equal(first.initial, second.initial)
    assert first.gradient(first.initial, 0, 0)[0].any()


def test_other_order_warns_unless_it_breaks_the_partition(tmp_path, monkeypatch):
    Path("user.py").write_text(SHUFFLED)
    settings = {"network": SITES, "data": ":load", "model": "softmax"}
    assert any("another order" in caveat.text for caveat in find_workload_caveats(make_run(tmp_path, **settings)))
    with pytest.raises(SpecError, match="partition would not hold"):
        make_run(tmp_path, **settings, partition={"classes": 1})

    monkeypatch.setenv("ORDER", "this machine's")
    install_dataset(f"{tmp_path}/user.py:load")
    run = make_run(tmp_path, **settings, partition={"classes": 1})
    assert not any("another order" in caveat.text for caveat in find_workload_caveats(run))
    monkeypatch.setenv("ORDER", "another machine's")
    with pytest.raises(DatasetError, match="partition would not hold"):
        Objective.from_run(run)


def test_signal_is_named_and_the_next_call_works():
    with pytest.raises(UserCodeError, match=r"user\.py:load: .*SIGKILL"):
        get_dataset_info(write("os.kill(os.getpid(), signal.SIGKILL)"))
    assert load_value("value = 7") == 7


@pytest.mark.slow
def test_interrupted_loader_cleans_up_and_caches_nothing():
    name = write("try:\n    print('reading')\n    time.sleep(3600)\nexcept:\n    open('cleaned', 'w').close()")
    with subprocess.Popen([sys.executable, "-m", "testbed", "data", "get", name], stdout=subprocess.PIPE) as process:
        assert b"reading\n" in process.stdout
        process.send_signal(signal.SIGTERM)
        assert process.wait(TIMEOUT) == 130
    assert Path("cleaned").exists()
    assert not get_dataset_digest(name)


@pytest.mark.exhaustive
@pytest.mark.parametrize("call", ["", "testbed.run('x.yaml')", "runpy.run_module('testbed', run_name='__main__')"])
def test_runs_have_the_loaders_hash_seed_and_no_program_restarts(call):
    record = "    with multiprocessing.Pool(1) as pool:\n        pool.apply(record)\n    return samples"
    source = SHUFFLED.replace("    return samples", record).replace('os.environ.get("ORDER")', "hash('a')")
    source += "import multiprocessing\ndef record():\n    open(f'hash{hash(str(0))}', 'w').close()\n"
    Path("user.py").write_text(source)
    Path("x.yaml").write_text(json.dumps(make_sections("90%", SITES, data=":load", model="softmax")))
    Path("program.py").write_text(f"import runpy, testbed\nprint('started', flush=True)\n{call}")
    output = run_python(*(["program.py"] if call else ["-m", "testbed"]), "run", "x.yaml")
    assert output.count("started") == bool(call)
    assert len(list(Path().glob("hash*"))) == 1
