"""Estimation and storage of the timing error that `workload.scale` causes in an experiment."""

import hashlib
import json
import logging
import pickle
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from random import Random

from testbed.record.annotations.scale_error import (
    ScaleEstimate,
    format_scale_warning,
    read_scale_errors,
    write_scale_errors,
)
from testbed.record.provenance.collect import hash_user_files
from testbed.record.provenance.environment import hash_algorithm
from testbed.record.revisions import get_simulator_revision
from testbed.spec.loader.expand import expand
from testbed.spec.loader.sweep import Sweep
from testbed.spec.run import RunSpec
from testbed.usercode.confinement.execution import run_confined

log = logging.getLogger(__name__)
MAX_PREVIEWS = 12
"""Maximum number of estimates computed before the runs start. Reports cover all configurations."""
BATCH_SIZE = 24
"""Number of estimates between writes, which bounds the work lost on interruption."""
TIMEOUT = 120.0
"""Wall-clock timeout per estimate, in seconds."""
REVISION = 2
"""Revision of the estimator. Incrementing it discards the stored estimates."""

_cache: dict[str, ScaleEstimate] = {}
"""Estimates by digest."""


def preview_scale_warning(sweep: Sweep, results: Path) -> str:
    """Return the warning about scaling for an experiment that is about to run, or an empty string. Writes nothing."""
    pairs = _pair_runs(sweep)
    sample = pairs if len(pairs) <= MAX_PREVIEWS else Random(0).sample(pairs, MAX_PREVIEWS)
    errors = {scaled.title: error for (scaled, _), error in zip(sample, _estimate(sample, results), strict=True)}
    notes = [format_scale_warning(errors)]
    if len(sample) < len(pairs):
        notes.append(f"Scaling was checked for {len(sample)} of {len(pairs)} configurations; the report covers all")
    return ". ".join(filter(None, notes))


def update_scale_errors(sweep: Sweep, results: Path) -> None:
    """Store up-to-date estimates for all scaled algorithms that have results."""
    pairs = [pair for pair in _pair_runs(sweep) if (results / pair[0].experiment / pair[0].algorithm.label).is_dir()]
    for start in range(0, len(pairs), BATCH_SIZE):
        batch = pairs[start : start + BATCH_SIZE]
        for (scaled, _), error in zip(batch, _estimate(batch, results), strict=True):
            root, label = results / scaled.experiment, scaled.algorithm.label
            if (stored := read_scale_errors(root)).get(label) != error:
                with suppress(OSError):  # for read-only results, the error is reported as unknown
                    write_scale_errors(root, {**stored, label: error})


def _pair_runs(sweep: Sweep) -> list[tuple[RunSpec, RunSpec]]:
    """Return a (scaled, full-size) run pair per algorithm and scaled configuration, except for the baseline."""
    pairs: list[tuple[RunSpec, RunSpec]] = []
    for config in sweep.configs:
        if sweep.estimate_scaling and config.experiment.workload.scale != 1:
            scaled = config.experiment.model_copy(update={"seeds": config.experiment.seeds[:1]})
            full = scaled.model_copy(update={"workload": scaled.workload.model_copy(update={"scale": 1.0})})
            pairs += zip(expand(scaled), expand(full), strict=True)
    return [(scaled, full) for scaled, full in pairs if not scaled.algorithm.is_control]


def _estimate(pairs: Sequence[tuple[RunSpec, RunSpec]], results: Path) -> list[ScaleEstimate]:
    for name in {scaled.experiment for scaled, _ in pairs}:
        _cache.update({error.digest: error for error in read_scale_errors(results / name).values()})
    digests = [_hash_pair(*pair) for pair in pairs]
    if missing := {digest: pair for digest, pair in zip(digests, pairs, strict=True) if digest not in _cache}:
        if len(missing) > MAX_PREVIEWS:
            log.info("estimating the scaling error for %d configurations", len(missing))
        for digest, error in zip(missing, _simulate(list(missing.values())), strict=False):
            _cache[digest] = replace(error, digest=digest)
    return [_cache.get(digest, ScaleEstimate(unknown="its simulation did not finish")) for digest in digests]


def _hash_pair(scaled: RunSpec, full: RunSpec) -> str:
    """Hash the inputs of an estimate. Learning rates are excluded, so tuning does not invalidate it."""
    algorithm, workload = replace(full.algorithm, lr=None), replace(scaled.workload, lr=0.0)
    run = replace(full, experiment="", algorithm=algorithm, workload=workload)
    inputs = REVISION, run, hash_algorithm(algorithm), get_simulator_revision(), *sorted(hash_user_files(run).items())
    return hashlib.sha256(repr(inputs).encode()).hexdigest()[:16]


def _simulate(pairs: Sequence[tuple[RunSpec, RunSpec]]) -> list[ScaleEstimate]:
    """Compute estimates in a confined process. A crash or timeout truncates the list."""
    timeout = TIMEOUT * len(pairs)
    output = run_confined(
        "testbed.runner.validation.scale_simulation", input=pickle.dumps(pairs), timeout=timeout
    ).stdout
    return [ScaleEstimate(**json.loads(line)) for line in output.splitlines()]
