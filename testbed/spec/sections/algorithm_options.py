"""Validation of the algorithms' shared options (`testbed.api.Options`) against the rest of an experiment."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from testbed.api import Options, RunSettings
from testbed.spec.catalogue import Catalogue
from testbed.spec.parsing.diagnostics import Issue
from testbed.spec.run import AlgorithmConfig, RunSpec, Workload
from testbed.spec.serialisation import deserialise


def check_options(
    entries: Sequence[AlgorithmConfig], catalogue: Catalogue, workload: Workload, num_workers: int
) -> Iterator[Issue]:
    """Yield an issue for each entry whose options do not fit the experiment."""
    for index, entry in enumerate(entries):
        try:
            _build_options(entry, catalogue).check(_build_settings(workload, num_workers))
        except ValueError as error:
            yield (index,), f"{error}."


def list_option_warnings(runs: Iterable[RunSpec], catalogue: Catalogue) -> list[str]:
    """Return the warnings about the options of each algorithm."""
    distinct = {(run.experiment, run.algorithm.label): run for run in runs if not run.algorithm.programs}
    return [
        f"{run.algorithm.label}: {warning}"
        for run in distinct.values()
        for warning in _build_options(run.algorithm, catalogue).iter_warnings(
            _build_settings(run.workload, len(run.network.workers))
        )
    ]


def _build_options(entry: AlgorithmConfig, catalogue: Catalogue) -> Options:
    cls = catalogue.lookup(entry).hparams
    return deserialise(cls, entry.hyper) if issubclass(cls, Options) else Options()


def _build_settings(workload: Workload, num_workers: int) -> RunSettings:
    is_iid = workload.partition == "iid"
    return RunSettings(num_workers, workload.optimiser, workload.momentum, workload.flip_labels, is_iid)
