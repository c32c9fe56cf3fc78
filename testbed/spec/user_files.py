"""The user code of a run's spec, as a manifest."""

import os
from dataclasses import replace
from pathlib import Path

from testbed.paths import ALGORITHMS
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import RunSpec
from testbed.spec.user_code import is_user_code
from testbed.usercode.manifest import Dependencies, Manifest, UserFile, trace_built_in, trace_program
from testbed.usercode.reference import Reference

ALGORITHM = "algorithm"
PROGRAM = "program"
DATA = "data"
CHECKPOINT = "checkpoint"


def list_references(run: RunSpec) -> dict[str, str]:
    """Return a run's references to user code, by role."""
    references = {}
    if run.algorithm.file:
        references[ALGORITHM] = run.algorithm.file
    references |= run.workload.functions
    if is_user_code(run.workload.data):
        references[DATA] = run.workload.data
    if controller := run.network.controller:
        for index, file in enumerate(controller.files, start=1):
            references["controller" if index == 1 else f"controller-{index}"] = str(file)
    return references


def list_role_dirs(run: RunSpec) -> dict[str, Path]:
    """Return the directory of the user code of each role, except the data's. Only runs that have any record files."""
    config = run.algorithm
    directories = {}
    if config.programs:
        directories[PROGRAM] = Path(config.folder)
    elif not config.file and config.name not in BUILTIN_ALGORITHMS:
        directories[ALGORITHM] = ALGORITHMS
    for role, text in list_references(run).items():
        file = Reference.parse(text).find_file()
        if role != DATA and file is not None:
            directories[role] = file.parent
    return {role: Path(os.path.abspath(path)) for role, path in directories.items()}


def replace_references(run: RunSpec, references: dict[str, str]) -> RunSpec:
    """Return a run whose references and checkpoint are replaced as in a mapping from old to new."""
    algorithm = replace(run.algorithm, file=references.get(run.algorithm.file, run.algorithm.file))
    workload = run.workload.map_paths(lambda name: references.get(name, name))
    if controller := run.network.controller:
        applications = tuple(references.get(name, name) for name in controller.applications)
        run = replace(run, network=replace(run.network, controller=replace(controller, applications=applications)))
    return replace(run, algorithm=algorithm, workload=workload)


def build_manifest(run: RunSpec) -> Manifest:
    """Return the files that a run depends on now, including the sources of the built-in algorithms that it uses."""
    config = run.algorithm
    roles = {}
    if config.programs:
        arguments = [token for program in config.programs for token in program.argv]
        roles[PROGRAM] = trace_program(PROGRAM, Path(config.folder), arguments)
    elif not config.file:
        roles[ALGORITHM] = trace_built_in(ALGORITHM, config.name)
    roles |= Manifest.from_references(list_references(run)).roles
    checkpoint = Path(run.workload.checkpoint)
    if checkpoint.is_file():
        roles[CHECKPOINT] = Dependencies(files=[UserFile(CHECKPOINT, checkpoint.name, checkpoint, is_source=False)])
    return Manifest(roles)
