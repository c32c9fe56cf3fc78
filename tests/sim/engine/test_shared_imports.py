"""Tests that `testbed run` imports libraries once for all simulated runs, without changing what the runs compute."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.engines.sim.startup.libraries import list_libraries
from testbed.runner.loading import read_experiment
from testbed.runner.shared_imports import can_share_numpy
from tests.support.orphans import ROOT
from tests.support.timeout import TIMEOUT

EXPERIMENT = """\
network:
  sites: {oslo: {hosts: [server, w1]}, lima: {hosts: [w2]}}
  links: [{between: [oslo, lima], bandwidth: 20 Mbit/s, rtt: 20 ms}]
  server: server
workload: {data: digits, model: mlp, batch_size: 32, lr: 0.1}
compute: {step: 20 ms}
algorithms: [fedavg, ./idea.py]
seeds: 1..2
horizon: {time: 1 s, evaluate_every: 0.5 s, target: 80%}
"""
ALGORITHM = """
from itertools import count

from testbed.api import Algorithm


class Idea(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        for version in count(1):
            model = await node.train(model, steps=5)
            model = await node.all_reduce(node.workers, "models", model) / len(node.workers)
            if node.rank == 0:
                node.snapshot(model, version)
"""
LIBRARIES = {
    "plain": "import os\nos.environ['PLAIN_HOME'] = 'set'\ncalls = []",
    "threaded": "from threading import *\nthread = Thread(target=Event().wait, daemon=True)\nthread.start()",
    "talkative": "print('hello')",
    "seeding": "import numpy\nnumpy.random.seed(1)",
    "opening": "file = open(__file__)",
    "reading": "import pathlib\nsettings = pathlib.Path('x.yaml').read_text()",
    "crashing": "import os\nos._exit(3)",
}
OBSERVER = """\
import os
import sys

import opening, plain, reading, seeding, talkative, threaded

plain.calls.append(1)
assert threaded.thread.is_alive() and opening.file.read() and os.getenv("PLAIN_HOME") == "set"
modules = (opening, plain, reading, seeding, talkative, threaded)
inherited = [module.__name__ for module in modules if module.pid != os.getpid()]
print("inherited", *inherited, "calls", len(plain.calls))


class Unused:
    def crash(self):
        import crashing
"""
COMMAND = """\
import sys
{preamble}
from testbed import cli
from testbed.commands import run
from testbed.engines.sim.startup.standby import has_standby

share = run.share_imports

def share_and_report(*arguments):
    share(*arguments)
    print("shared:", has_standby())
    from testbed.runner import experiment
    experiment.report_experiment = lambda *arguments, **options: None

run.share_imports = share_and_report
cli.main()
"""


@pytest.fixture
def project(tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "idea.py").write_text(ALGORITHM)
    return tmp_path


def run_command(project, *arguments, preamble=""):
    """Run `testbed run` in a new interpreter, without its report."""
    env = os.environ | {"PYTHONPATH": os.pathsep.join([str(ROOT), str(project / "site-packages")])}
    command = [sys.executable, "-c", COMMAND.format(preamble=preamble), "run", "x.yaml", "--engine", "sim", *arguments]
    return subprocess.run(command, cwd=project, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False)


def read_tables(directory):
    return {file.relative_to(directory): file.read_bytes() for file in directory.rglob("*.parquet")}


@pytest.mark.parametrize(
    ("old", "new", "engine", "settings", "expected"),
    [
        ("", "", "sim", [], True),
        ("", "", None, [], False),
        ("seeds:", "engine: sim\nseeds:", None, [], True),
        ("seeds:", "engine: sim\nseeds:", "virtual", [], False),
        ("", "", None, ["engine=sim"], True),
        ("digits", "./sites.csv:label", "sim", [], True),
        ("mlp", "./net.py:Net", "sim", [], True),
        ("digits", "./load.py:load", "sim", [], True),
        ("seeds:", "matrix: {workload.data: [digits, 'lab.sets:load']}\nseeds:", "sim", [], True),
        ("", "", "sim", ["workload.data=./load.py:load"], True),
        ("", "", "sim", ["workload={data: ./load.py:load}"], True),
        ("seeds:", "seeds: [", "sim", [], False),
    ],
)
def test_only_simulations_share_numpy(project, old, new, engine, settings, expected):
    (project / "x.yaml").write_text(EXPERIMENT.replace(old, new))
    assert can_share_numpy(project / "x.yaml", engine, settings) == expected


def test_only_unconditional_imports_of_libraries_are_listed(project):
    runs = read_experiment(project / "x.yaml", "sim", ["idea"]).runs
    (project / "helper.py").write_text("def solve():\n    from scipy import optimize\n")
    imports = "import helper, missing\nif helper.solve():\n    import networkx\nsolve = helper.solve\n"
    script = "def main():\n    import matplotlib\nif __name__ == '__main__':\n    main()\n"
    (project / "idea.py").write_text(imports + ALGORITHM + script)
    assert list_libraries(runs) == ["itertools", "itertools.count", "scipy", "scipy.optimize"]


def test_library_of_one_algorithm_is_not_imported_for_the_others(project):
    (project / "idea.py").write_text(f"import scipy\n{ALGORITHM}")
    assert "scipy" in list_libraries(read_experiment(project / "x.yaml", "sim", ["idea"]).runs)
    assert "scipy" not in list_libraries(read_experiment(project / "x.yaml", "sim").runs)


@pytest.mark.parametrize("statement", ["os.environ['BACKEND'] = 'torch'", "sys.path.insert(0, 'vendor')"])
def test_code_that_configures_its_imports_does_them_itself(project, statement):
    runs = read_experiment(project / "x.yaml", "sim").runs
    (project / "idea.py").write_text(f"import os, sys\n{statement}\nimport scipy\n{ALGORITHM}")
    assert list_libraries(runs) == []


@pytest.mark.slow
def test_runs_inherit_only_harmless_libraries_and_no_state(project):
    (project / "site-packages").mkdir()
    for name, source in LIBRARIES.items():
        (project / "site-packages" / f"{name}.py").write_text(f"{source}\npid = __import__('os').getpid()\n")
    (project / "idea.py").write_text(OBSERVER + ALGORITHM)
    result = run_command(project, "--only", "idea", "--jobs", "1")
    assert result.returncode == 0 and "shared: True" in result.stdout, result
    logs = [path.read_text() for path in Path(project).rglob("output.log")]
    assert len(logs) == 2
    assert all("hello" in log and "inherited plain calls 1" in log for log in logs)


@pytest.mark.slow
@pytest.mark.parametrize("is_shared", [True, False])
def test_runs_start_under_an_address_limit_from_a_server_without_threads(project, monkeypatch, is_shared):
    monkeypatch.setenv("PYTHONWARNINGS", "always:This process:DeprecationWarning")
    monkeypatch.delenv("JE_ARROW_MALLOC_CONF", raising=False)
    monkeypatch.setenv("PYTHONHASHSEED", "0" if is_shared else "1")
    limit = "import resource\nresource.setrlimit(resource.RLIMIT_AS, (4 * 10**9, 4 * 10**9))"
    result = run_command(project, "--set", "seeds=1", preamble=limit)
    assert result.returncode == 0 and f"shared: {is_shared}" in result.stdout, result
    assert "multi-threaded" not in result.stderr
    assert len(list(project.glob("results/*/*/*/DONE"))) == 2


@pytest.mark.exhaustive
@pytest.mark.parametrize("settings", [[], ["workload.model=cnn", "torch.arithmetic=portable"]])
def test_forked_and_new_servers_give_identical_tables(project, settings):
    (project / "idea.py").write_text(f"import scipy.linalg\n{ALGORITHM}")
    arguments = [word for setting in settings for word in ("--set", setting)]
    assert "shared: True" in run_command(project, "--results", "forked", *arguments).stdout
    assert "shared: False" in run_command(project, "--results", "new", *arguments, preamble="import numpy").stdout
    assert len(list(project.glob("forked/*/*/*/DONE"))) == 4
    assert read_tables(project / "forked") == read_tables(project / "new")


@pytest.mark.exhaustive
@pytest.mark.parametrize(("version", "code"), [(2, 2), (8, 1)])
def test_failing_algorithm_is_reported_with_its_line(project, version, code):
    """The smoke test of a small simulation covers only the first rounds."""
    source = ALGORITHM.replace("if node.rank == 0:", f"if 1 / (version - {version}) and node.rank == 0:")
    (project / "idea.py").write_text(source)
    result = run_command(project, "--set", "horizon.time=3s")
    assert result.returncode == code
    assert (project / "results").exists() == (code == 1)
    output = result.stdout + result.stderr
    assert "idea.py:13" in output and "ZeroDivisionError: division by zero" in output and "To debug it" in output
