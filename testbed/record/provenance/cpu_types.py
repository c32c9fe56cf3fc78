"""The rule by which runs from different types of CPU are pooled, since a batch system chooses the machine.

With native arithmetic, such runs differ only in rounding. Measured step times differ systematically, and portable
arithmetic promises equal results, so neither is pooled across types.
"""

import logging
import math
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache

from testbed.record.provenance.collect import ARITHMETIC, Provenance
from testbed.spec.run import RunSpec

log = logging.getLogger(__name__)
NATIVE_PREFIX = "native "
UNIFORM_ACTION = (
    "to repeat them on one type, use --rerun-stale (and Slurm's --constraint); "
    'for equal results on all types, set "torch: {arithmetic: portable}"'
)
_CLUSTER_START = ContextVar("cluster_start", default=math.inf)


def get_cpu_type(provenance: Provenance, run: RunSpec) -> str:
    """Return a run's type of CPU, such as "avx2 on AuthenticAMD", or "" unless it can be pooled with other types."""
    arithmetic = provenance.get(ARITHMETIC, "")
    if run.compute.measured or not arithmetic.startswith(NATIVE_PREFIX):
        return ""
    return arithmetic.removeprefix(NATIVE_PREFIX)


def align_cpu_type(provenance: Provenance, other: Provenance, run: RunSpec) -> Provenance:
    """Return `provenance` with the CPU type of `other`, unless their types must stay separate."""
    if get_cpu_type(provenance, run) and get_cpu_type(other, run):
        return {**provenance, ARITHMETIC: other[ARITHMETIC]}
    return provenance


def describe_cpu_types(types: Iterable[str]) -> str:
    """Return the note for runs from these types of CPU, or an empty string if there is only one."""
    names = sorted(set(types) - {""})
    if len(names) < 2:
        return ""
    return f"Runs from different types of CPU ({', '.join(names)}) are combined, although they round differently"


@cache
def log_cpu_types(types: frozenset[str]) -> None:
    """Log the note once, if there is one."""
    if text := describe_cpu_types(types):
        log.info("%s; %s", text, UNIFORM_ACTION)


@contextmanager
def accept_worker_cpus() -> Iterator[None]:
    """Treat the runs that finish in the block as current, whichever type of CPU a cluster has given them."""
    token = _CLUSTER_START.set(time.time())
    try:
        yield
    finally:
        _CLUSTER_START.reset(token)


def is_from_current_cluster(end_time: float) -> bool:
    """Return whether a run that ended at this Unix time did so within `accept_worker_cpus`."""
    return end_time >= _CLUSTER_START.get()
