"""Reads experiment files, and refuses what their engine cannot carry."""

from __future__ import annotations

import logging
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.network.plan import MOST_SITES
from testbed.paths import NETWORKS

if TYPE_CHECKING:
    from testbed.spec.experiment import Experiment
    from testbed.spec.parsing.yaml_loader import Document
    from testbed.spec.run import RunSpec
    from testbed.spec.sweep import Sweep


def read_experiment(file: Path, engine: str | None = None) -> Sweep:
    """Return all experiments of a file, on another engine if one is named.

    SpecError lists what is wrong in the file; UserError if its engine cannot carry them.
    """
    from testbed.spec.parsing.yaml_loader import read

    arguments = (str(file), "--engine", str(engine)) if engine else (str(file),)
    return replace(read_document(read(file), file, engine), arguments=arguments)


def read_document(document: Document, file: Path, engine: str | None = None) -> Sweep:
    """As `read_experiment`, for a document that is already parsed."""
    from testbed.node.algorithm_loader import catalogue
    from testbed.spec.experiment import ENGINES
    from testbed.spec.parsing.diagnostics import unknown
    from testbed.spec.sweep import sweep_of

    if engine is not None and engine not in ENGINES:
        raise UserError(unknown(str(engine), "an engine", ENGINES))
    sweep = sweep_of(document, file, catalogue(), [NETWORKS], None if engine is None else str(engine))
    for part in sweep.parts:
        _refuse_programs(part.experiment, document.file)
        _refuse_too_large(part.experiment, document.file)
    return sweep


def warn_about_ignored_settings(sweep: Sweep) -> None:
    """Log a warning for each container setting that the engine ignores."""
    from testbed.spec.expand import container_warnings

    for warning in dict.fromkeys(text for part in sweep.parts for text in container_warnings(part.experiment)):
        logging.getLogger(__name__).warning(warning)


def read_single(file: Path, engine: str | None = None) -> tuple[Experiment, list[RunSpec]]:
    """Return the experiment of a file, and its runs. UserError if the file has a matrix."""
    return only_one(read_experiment(file, engine), file)


def only_one(sweep: Sweep, file: Path) -> tuple[Experiment, list[RunSpec]]:
    """Return the experiment of a file that has no matrix, and its runs; else UserError."""
    if sweep.swept:
        fault = f"{file} has a matrix of {len(sweep.parts)} experiments"
        raise UserError(f"{fault}; write the one you need into a file of its own")
    return sweep.first, sweep.runs


def run_command(file: Path, engine: str | None, results: Path) -> str:
    """Return the command that carries out the experiment of a file."""
    options = (f" --engine {engine}" if engine else "") + (f" --results {results}" if str(results) != "results" else "")
    return f"testbed run {file}{options}"


def holds_runs(folder: Path) -> bool:
    """Whether a folder of results holds runs of an experiment or a matrix, finished or not; trials do not count."""
    return any(folder.glob("*/seed=*")) or any(folder.glob("*/*/seed=*"))


def no_results(sweep: Sweep, file: Path, engine: str | None, results: Path) -> UserError:
    """Return the error for an experiment without results: which engine has some, or how to make them."""
    from testbed.spec.experiment import ENGINES

    folder, command = results / sweep.name, run_command(file, engine, results)
    places = {"leave out --engine": sweep.trials, **{f"use --engine {one}": f"{sweep.trials}-{one}" for one in ENGINES}}
    fault = "holds no run" if folder.is_dir() else "does not exist"
    for remedy, name in places.items():
        if holds_runs(results / name):
            return UserError(f"{folder} {fault}, but {results / name} does: {remedy}, or run it first: {command}")
    return UserError(f"{folder} {fault}; run it first: {command}")


def _refuse_programs(experiment: Experiment, file: str) -> None:
    """Raise UserError for programs on a model of the network."""
    if experiment.engine == "sim" and any(choice.programs for choice in experiment.algorithms):
        raise UserError(f"{file}: programs need an emulated network; use the virtual engine, or live")


def _refuse_too_large(experiment: Experiment, file: str) -> None:
    """Raise UserError for more sites than emulated networks can have, or more models than fit into a guest."""
    sites = len(experiment.network.network.sites)
    if experiment.engine != "sim" and sites > MOST_SITES:
        fault = f"{file}: the network has {sites} sites, and the {experiment.engine} engine carries {MOST_SITES}"
        raise UserError(f"{fault}; use a smaller one, or simulate it: --engine sim")
    if experiment.engine != "virtual":
        return
    from testbed.engines.virtual.guest import MOST_MODELS
    from testbed.workload.layout import model_bytes

    load, nodes = experiment.workload, len(experiment.network.network.workers) + 1
    if (size := model_bytes(load.model, load.data) * nodes) > MOST_MODELS:
        fault = f"{nodes} nodes with {load.model} need {size / 1e6:,.0f} MB for their models, and a guest has"
        small = f'train a small model that sends as much ("payload: {size // nodes / 1e6:.3g} MB")'
        raise UserError(f"{fault} {MOST_MODELS / 1e6:g} MB; {small}, or use --engine sim")
