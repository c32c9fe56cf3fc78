"""In the guest: the workers of a run in containers, all forked from one process in the image's own Python."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from testbed.engines.emulated.participants import Child, RunFailed, ended_by
from testbed.engines.virtual.containers import SHARED, namespaces, start_containers, visiting
from testbed.engines.virtual.init import RESULTS
from testbed.paths import ALGORITHMS, IMPORTED_FROM, PACKAGE
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import from_plain

PROJECT = SHARED / "project"
"""Where containers have this project."""
START = """
import platform, sys
if sys.version_info < (3, 11):
    sys.exit(f"its Python is {platform.python_version()}, and 3.11 or later is needed")
try:
    import annotated_types, numpy
except ImportError as error:
    sys.exit(f"its Python has no {error.name}; it needs numpy and annotated-types")
import testbed.engines.virtual.container_main as contained
contained.main(sys.argv[1])
"""


def start_workers(net: Any, order: dict[str, Any]) -> dict[str, Child]:
    """Start all workers of the run that `order` describes. RunFailed if the image does not have what they need."""
    run, image = from_plain(RunSpec, order["run"]), order["image"]
    hosts = run.network.workers
    start_containers(net, hosts, image["root"], {}, _shown(run))
    down, up = ({host: os.pipe() for host in hosts} for _ in range(2))
    pipes = {host: (up[host][1], down[host][0]) for host in hosts}
    workers = {host: {"pipes": pipes[host], "namespaces": namespaces(host)} for host in hosts}
    theirs = [console := os.dup(1), *(end for pair in pipes.values() for end in pair)]
    file = SHARED / "order.json"
    file.write_text(json.dumps({**order, "workers": workers, "console": console}))
    begun = subprocess.run(
        ["python", "-c", START, str(file)], env=_environment(image["environment"]), pass_fds=theirs,
        stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, preexec_fn=visiting(hosts[0]),
    )  # fmt: skip
    if begun.returncode:
        *before, reason = begun.stderr.strip().splitlines() or [f"exit code {begun.returncode}"]
        raise RunFailed("\n".join([f"workers cannot run in {image['name']}: {reason}", *before]))
    for end in theirs:
        os.close(end)
    processes, versions = json.loads(begun.stdout.splitlines()[-1])
    _record({"name": image["name"], "id": Path(image["root"]).name, **versions})
    return {host: Child(host, down[host][1], up[host][0], ended_by(processes[host])) for host in hosts}


def _shown(run: RunSpec) -> dict[str, str]:
    """Return the folders that workers need besides their image, by the paths that they have in containers."""
    own = {os.path.dirname(run.algorithm.file)} if run.algorithm.file else set()
    project = {f"{PROJECT}/{folder.relative_to(IMPORTED_FROM)}": str(folder) for folder in (PACKAGE, ALGORITHMS)}
    return {**project, **{folder: folder for folder in (str(RESULTS), *own)}}


def _environment(image: Mapping[str, str]) -> dict[str, str]:
    """Return the image's variables, and over them the guest's own, on which virtual times depend."""
    modules = filter(None, (str(PROJECT), image.get("PYTHONPATH")))
    return {**image, **os.environ, "PATH": image["PATH"], "PYTHONPATH": ":".join(modules)}


def _record(image: dict[str, str]) -> None:
    """Add the image to the versions that the run was made with."""
    path = RESULTS / "env.json"
    path.write_text(json.dumps({**json.loads(path.read_text()), "image": image}, indent=1) + "\n")
