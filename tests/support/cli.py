"""Helper that runs a `testbed` command in a subprocess.

Commands are forked from a server with preloaded modules, and share the sim engine's fork server, as the runs of a
notebook do. This saves 3 to 10 seconds of imports each. Start `python -m testbed` to test the start-up itself.
"""

import atexit
import gc
import importlib
import json
import os
import re
import runpy
import signal
import subprocess
import sys
from collections.abc import Callable
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from tests.support.drawing import make_drawing_optional
from tests.support.orphans import ROOT
from tests.support.timeout import TIMEOUT

VENV_PATH = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
"""PATH with the current virtual environment activated."""
SKIP_REPORT = "TESTS_SKIP_REPORT"
UNTUNED = "Hyperparameters are untuned; add tune: {trials: 12} before quoting speedups\n"
"""What `check` and `run` print to stderr before they compare untuned algorithms."""
PRELOADED_MODULES = (
    "testbed.analysis.figures.comparison", "testbed.analysis.report.build", "testbed.cli",
    "testbed.node.algorithm_loader", "testbed.runner.experiment", "testbed.spec.loader.sweep",
    "testbed.terminal.listener",
    "testbed.engines.inputs", "testbed.engines.programs.prepare", "testbed.engines.virtual.capacity",
    "testbed.runner.validation.settings_checks", "testbed.workload.objective",
    "fontTools.subset", "matplotlib.backends.backend_agg", "matplotlib.backends.backend_pdf", "plotly.basedatatypes",
    "plotly.io", "pyarrow.dataset", "pyarrow.pandas_compat", "rich._emoji_codes", "urllib.request",
    "scipy.fft", "scipy.stats", "testbed.runner.reporting.report_files",
    "testbed.runner.tuner.search",
)  # fmt: skip
"""Modules that most commands import, including those that the libraries import on first use."""
SERVER_ENV = {name: value for name, value in os.environ.items() if name != "COLUMNS"} | {"PYTHONPATH": str(ROOT)}
START_UP_VARIABLES = ("PYTHONPATH", "PYTHONHASHSEED", "PYTHONIOENCODING", "TMPDIR", "LC_ALL", "LANG")
"""Variables that have no effect on a fork server that is already running."""


def run_cli(cwd: Path, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    """Run `testbed` in `cwd`. Keyword arguments are added to the environment."""
    env = {**os.environ, "PYTHONPATH": str(ROOT), **environment}
    server = _get_server(_choose_server(Path(cwd), env))
    assert server.stdin and server.stdout
    with TemporaryDirectory() as log_dir:
        request = {"cwd": str(cwd), "arguments": arguments, "log_dir": log_dir, "environment": env}
        print(json.dumps(request), file=server.stdin, flush=True)
        try:
            code = int(server.stdout.readline())
        except BaseException:  # e.g. a test timeout; the next command must not read this one's exit code
            server.kill()
            _get_server.cache_clear()
            raise
        out, err = ((Path(log_dir) / name).read_text() for name in ("out", "err"))
    assert code != -signal.SIGALRM, f"testbed {' '.join(arguments)} took more than {TIMEOUT} s\n{out}\n{err}"
    return subprocess.CompletedProcess(["testbed", *arguments], code, out, err)


def run_without_report(cwd: Path, *arguments: str, **environment: str) -> subprocess.CompletedProcess[str]:
    """Run `testbed run` without drawing the figures and the report, which take longer than a small experiment."""
    return run_cli(cwd, "run", *arguments, **environment, **{SKIP_REPORT: "1"})


def print_comparison(cwd: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `testbed report` for its terminal output, without drawing the figures and the report."""
    return run_cli(cwd, "report", *arguments, **{SKIP_REPORT: "1"})


def call_without_report(function: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
    """Call a function such as `testbed.run` in this process, without drawing the figures and the report."""
    with patch("testbed.runner.experiment.write_report", return_value=()):
        return function(*arguments, **options)


def _choose_server(cwd: Path, env: dict[str, str]) -> str:
    """Return the kind of server for a command. PyTorch is preloaded only for a project that imports it."""
    if any(env.get(name) != SERVER_ENV.get(name) for name in START_UP_VARIABLES):
        return "separate"
    sources = [file for pattern in ("*.py", "*/*.py") for file in cwd.glob(pattern) if file.is_file()]
    has_torch = cwd != ROOT and any(re.search(rb"(import|from) torch", file.read_bytes()) for file in sources)
    return "torch" if has_torch else "numpy"


@cache
def _get_server(kind: str) -> subprocess.Popen[str]:
    """Return a server, starting it on first use. It exits when its stdin is closed."""
    return subprocess.Popen(
        [sys.executable, "-m", "tests.support.cli", kind], cwd=ROOT, env=SERVER_ENV, text=True, stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )  # fmt: skip


def _preload() -> None:
    """Import the common modules, and build the validators that Pydantic otherwise builds in each command."""
    for module in PRELOADED_MODULES:
        importlib.import_module(module)
    for section in sys.modules["testbed.spec.parsing.section"].Section.__subclasses__():
        section.model_rebuild()
    sys.modules["scipy.stats"].qmc.Sobol(1)  # loads its direction numbers
    sys.modules["testbed.record.provenance.environment"].hash_package()
    _prepare_reports()
    make_drawing_optional()


def _prepare_reports() -> None:
    """Do the work that all reports share: compress plotly.js, and load the templates and Plotly's classes."""
    import plotly.graph_objects as go

    from testbed.analysis.report import build, plotly_helpers

    build._compress_plotly()
    for name in ("layout", "page", "macros", "sweep"):
        build._get_environment().get_template(f"{name}.html.j2")
    figure = plotly_helpers.build_figure([go.Scatter(), go.Bar(), go.Heatmap()], 100, xaxis={}, yaxis={}, shapes=[{}])
    plotly_helpers.serialise_figures({"": figure})


def _skip_teardown(exit_codes: list[int]) -> None:
    """End a command without freeing the preloaded modules, which would copy most of the server's memory."""
    if exit_codes:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(exit_codes[0])


def _share_fork_server(kind: str) -> None:
    """Start the sim engine's fork server, and stop commands from polling it, since it is not their child."""
    from multiprocessing import forkserver as library

    from testbed.engines.sim.startup import forkserver

    if kind == "torch":
        importlib.import_module("testbed.workload.backends.pytorch")
    forkserver.PRELOAD_MODULES += ("tests.support.preload",)
    forkserver.start_server([])
    library.ensure_running = library._forkserver.ensure_running = lambda: None


def _serve(kind: str) -> None:
    exit_codes: list[int] = []
    atexit.register(_skip_teardown, exit_codes)  # handlers run in reverse order, so those of a command still run
    gc.disable()
    _preload()
    if kind != "separate":
        _share_fork_server(kind)
    gc.freeze()  # avoids a full garbage collection when each child exits
    gc.enable()
    for line in sys.stdin:
        pid = os.fork()
        if pid == 0:
            try:
                _run_child(json.loads(line))
            except SystemExit as request:
                if isinstance(request.code, int):
                    exit_codes.append(request.code)
                raise
            return
        print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), flush=True)


def _run_child(request: dict[str, Any]) -> None:
    """Run the requested command in the forked child."""
    signal.alarm(TIMEOUT)
    os.chdir(request["cwd"])
    os.environ.clear()
    os.environ.update(request["environment"])
    sys.path.extend(path for path in os.environ["PYTHONPATH"].split(os.pathsep) if path not in sys.path)
    for target_fd, file in enumerate((os.devnull, f"{request['log_dir']}/out", f"{request['log_dir']}/err")):
        fd = os.open(file, os.O_RDWR | os.O_CREAT)
        os.dup2(fd, target_fd)
        os.close(fd)
    if SKIP_REPORT in os.environ:
        sys.modules["testbed.runner.experiment"].write_report = lambda comparison, sections: iter(())
    sys.path[:1] = [request["cwd"], str(ROOT)]
    sys.argv = ["testbed", *request["arguments"]]
    runpy.run_module("testbed", run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    _serve(sys.argv[1])
