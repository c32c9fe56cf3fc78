"""Execution of a single run whose results are not kept."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from testbed.engines.preflight import require_engines
from testbed.engines.virtual.capacity import require_memory
from testbed.record.run_dir import RunDir
from testbed.runner.executor import LocalExecutor
from testbed.spec.run import RunSpec, TorchConfig

TIMEOUT = 1200.0
"""Wall-clock timeout per run, in seconds."""


@contextmanager
def run_in_temp_dir(run: RunSpec) -> Iterator[RunDir]:
    """Execute a run and yield its temporary directory.

    Raises:
        RuntimeError: If the run fails, which includes exhausting a shared resource.
    """
    run = replace(run, torch=TorchConfig(processes=1))
    require_memory([run])
    with TemporaryDirectory() as results:
        run_dir = RunDir.for_run(Path(results), run)
        if LocalExecutor(require_engines([run]), 1, TIMEOUT).run([(run, run_dir)], lambda _: None, keep_going=False):
            raise RuntimeError(f"{run.experiment}: {run_dir.failure}")
        yield run_dir
