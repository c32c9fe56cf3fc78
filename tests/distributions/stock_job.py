"""The job of `test_stock_kernel.py`. It avoids the command line and the report, whose imports are slow in QEMU.

Usage: stock_job.py RUN_JSON RESULTS [FILE_LIST]

Without FILE_LIST, execute the run on the live engine. With it, execute the run on the virtual engine, and list the
files that the live engine needs.
"""

import importlib
import json
import os
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

LIVE_MODULES = (
    "testbed.engines.live.engine",
    "testbed.engines.live.session",
    "testbed.compute.process",
    "testbed.workload.backends.numpy_mlp",
)


def execute(engine: Callable, run_json: str, results: str) -> int:
    from testbed.record.run_dir import RunDir
    from testbed.spec.run import RunSpec
    from testbed.spec.serialisation import deserialise

    run = deserialise(RunSpec, json.loads(Path(run_json).read_text()))
    return engine(lambda progress: None).run([(run, RunDir(Path(results)))])


def list_loaded_files() -> list[str]:
    """Return the source and bytecode files of the imported modules."""
    modules = list(sys.modules.values())
    files = [getattr(module, "__file__", None) for module in modules]
    files += [getattr(module.__spec__, "cached", None) for module in modules if getattr(module, "__spec__", None)]
    return [file for file in files if file and os.path.isfile(file)]


def main(run_json: str, results: str, file_list: str = "") -> int:
    if not file_list:
        from testbed.engines.live.engine import LiveEngine

        return execute(LiveEngine, run_json, results)
    from testbed.engines.virtual.engine import VirtualEngine
    from testbed.engines.virtual.kernel.lookup import find_kernel

    failures = execute(partial(VirtualEngine, find_kernel()), run_json, results)
    for name in LIVE_MODULES:
        importlib.import_module(name)
    Path(file_list).write_text(json.dumps(list_loaded_files()))
    return failures


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
