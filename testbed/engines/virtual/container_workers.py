"""Guest-side start-up of containerised workers, which are forked from the image's Python interpreter."""

import json
import os
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from testbed.engines.emulated.participants import Child, RunError, make_waiter
from testbed.engines.emulated.status import RESULTS_DIR
from testbed.engines.virtual.containers import SHARED_DIR, get_namespaces, make_chroot_fn, start_containers
from testbed.paths import ALGORITHMS, IMPORT_ROOT, PACKAGE
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import deserialise

PROJECT_DIR = SHARED_DIR / "project"
"""Mount point of the project in containers."""
BOOTSTRAP_SCRIPT = """
import platform, sys
if sys.version_info < (3, 15):
    sys.exit(f"Python 3.15 or later is required, found {platform.python_version()}")
try:
    import annotated_types, numpy
except ImportError as error:
    sys.exit(f"{error.name} is not installed; workers require numpy and annotated-types")
from testbed.engines.virtual.container_main import main
main(sys.argv[1])
"""


def start_workers(net: Any, config: dict[str, Any]) -> dict[str, Child]:
    """Start all workers of a run and return them by host.

    Raises:
        RunError: If the image lacks a dependency.
    """
    run, image = deserialise(RunSpec, config["run"]), config["image"]
    hosts = run.network.workers
    start_containers(net, hosts, image["root"], {}, _get_mounts(run, config.get("user_mounts", ())))
    commands, reports = ({host: os.pipe() for host in hosts} for _ in range(2))
    pipes = {host: (reports[host][1], commands[host][0]) for host in hosts}
    workers = {host: {"pipes": pipes[host], "namespaces": get_namespaces(host)} for host in hosts}
    child_fds = [console := os.dup(1), *(fd for pair in pipes.values() for fd in pair)]
    config_path = SHARED_DIR / "launch.json"
    config_path.write_text(json.dumps({**config, "workers": workers, "console": console}))
    result = subprocess.run(
        ["python", "-c", BOOTSTRAP_SCRIPT, str(config_path)], env=_build_env(image["environment"]), pass_fds=child_fds,
        stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, preexec_fn=make_chroot_fn(hosts[0]),
    )  # fmt: skip
    if result.returncode:
        *trace, reason = result.stderr.strip().splitlines() or [f"exit code {result.returncode}"]
        raise RunError("\n".join([f"workers cannot run in {image['name']}: {reason}", *trace]))
    for fd in child_fds:
        os.close(fd)
    pids, versions = json.loads(result.stdout.splitlines()[-1])
    _record_image({"name": image["name"], "id": Path(image["root"]).name, **versions})
    return {host: Child(host, commands[host][1], reports[host][0], make_waiter(pids[host])) for host in hosts}


def _get_mounts(run: RunSpec, user_mounts: Iterable[str] = ()) -> dict[str, str]:
    """Return the bind mounts of a worker, as a mapping from container path to guest path."""
    custom = [os.path.dirname(run.algorithm.file)] if run.algorithm.file else []
    custom += [path for path in user_mounts if not any(map(Path(path).is_relative_to, custom))]
    project = {f"{PROJECT_DIR}/{path.relative_to(IMPORT_ROOT)}": str(path) for path in (PACKAGE, ALGORITHMS)}
    return {**project, **{path: path for path in (str(RESULTS_DIR), *custom)}}


def _build_env(image: Mapping[str, str]) -> dict[str, str]:
    """Merge the image and guest environments. Guest variables take precedence, because they affect virtual time."""
    modules = filter(None, (str(PROJECT_DIR), image.get("PYTHONPATH")))
    return {**image, **os.environ, "PATH": image["PATH"], "PYTHONPATH": ":".join(modules)}


def _record_image(image: dict[str, str]) -> None:
    """Add the image description to `env.json`."""
    path = RESULTS_DIR / "env.json"
    path.write_text(json.dumps({**json.loads(path.read_text()), "image": image}, indent=1) + "\n")
