"""The optional dependencies of an experiment: `python -m testbed.setup.requirements FILE`."""

import os
import sys
from contextlib import redirect_stdout
from pathlib import Path

from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.spec.engines import ENGINES
from testbed.workload.backends.base import needs_torch
from testbed.workload.datasets.registry import INSTALLERS, get_dataset_info


def list_requirements(file: Path) -> dict[str, list[str]]:
    """Return the groups of `packages.sh`, the extras and the missing datasets that an experiment needs.

    If it may import PyTorch, a further entry asks for its bytecode.

    Raises:
        UserError: If the experiment is invalid.
    """
    runs = read_experiment(file).runs
    emulated = [run for run in runs if ENGINES[run.engine].emulated]
    sdn = ["sdn"] if any(run.network.forwarding == "sdn" for run in emulated) else []
    tools = ["network"] if any(run.algorithm.programs for run in emulated) else []  # programs often call ip or ping
    cluster = ["cluster"] if os.environ.get("TESTBED_CLUSTER") else []
    names = dict.fromkeys(run.workload.data for run in runs if not run.algorithm.programs)
    datasets = [name for name in names if name in INSTALLERS and get_dataset_info(name).check()]
    requirements = {"packages": [*sdn, *tools], "extras": [*sdn, *cluster], "datasets": datasets}
    if any(run.algorithm.programs or run.algorithm.file or needs_torch(run) for run in runs):
        requirements["bytecode"] = ["torch"]
    return requirements


def main(file: str) -> int:
    """Print one line for each kind of requirement. Return 2 if the experiment is invalid."""
    try:
        with redirect_stdout(sys.stderr):  # custom code may print when it is imported
            requirements = list_requirements(Path(file))
    except UserError as error:
        print(error, file=sys.stderr)
        return 2
    for name, values in requirements.items():
        print(f"requires {name}:", *values)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
