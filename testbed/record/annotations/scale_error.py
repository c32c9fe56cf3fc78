"""Estimated timing errors of `workload.scale`, stored in an experiment's `scale_error.json`."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from testbed.record.caveat import Caveat
from testbed.record.json_file import read_json
from testbed.spec.engines import ENGINES
from testbed.spec.run import FlowModel, RunSpec
from testbed.spec.serialisation import deserialise, serialise
from testbed.system.atomic_write import write_atomically

FILE = "scale_error.json"
TOLERANCE = 0.1
"""Relative error above which reports include a warning."""


@dataclass(frozen=True)
class ScaleEstimate:
    """Relative timing errors of a scaled run, negative if it is faster than at full size. Field names are JSON keys."""

    elapsed: float = 0.0
    """Error in the total time, including computation, to deliver a fixed number of messages."""
    transfer: float = 0.0
    """Error in the mean message transfer time."""
    unknown: str = ""
    """Reason why there is no reliable estimate; empty if there is one."""
    digest: str = ""
    """Digest of the settings and code for which the estimate is valid."""

    @property
    def magnitude(self) -> float:
        """The larger absolute error."""
        return max(abs(self.elapsed), abs(self.transfer))


def select_scale_model(full: RunSpec) -> FlowModel:
    """Return the simulator's model for both sizes of an estimate, given the run at full size."""
    model = full.sim if ENGINES[full.engine].simulated else FlowModel()
    has_packets = replace(full, sim=model).simulates_packets
    if ENGINES[full.engine].emulated and full.has_large_payload and not full.network.list_packet_settings():
        has_packets = False  # too slow for an estimate; the effect of tcp.buffer is checked separately
    return replace(model, model="packet" if has_packets else "flow")


def read_scale_errors(root: Path) -> dict[str, ScaleEstimate]:
    """Return an experiment's estimates by algorithm label; empty if the file is missing or corrupt."""
    try:
        return {label: deserialise(ScaleEstimate, error) for label, error in read_json(root / FILE).items()}
    except TypeError, ValueError, KeyError, AttributeError:
        return {}


def write_scale_errors(root: Path, errors: Mapping[str, ScaleEstimate]) -> None:
    """Store estimates by algorithm label in an experiment's directory."""
    write_atomically(root / FILE, json.dumps(serialise(dict(errors)), indent=1) + "\n")


def find_scale_caveats(errors: Mapping[str, ScaleEstimate]) -> Iterator[Caveat]:
    """Yield a warning about the estimates that exceed `TOLERANCE`, and one about those that are unknown."""
    if outliers := [name for name, error in errors.items() if error.magnitude > TOLERANCE]:
        name = max(outliers, key=lambda name: errors[name].magnitude)
        suffix = f" (the worst of {len(outliers)} above {100 * TOLERANCE:g}%)" if outliers[1:] else ""
        text = (
            f"Scaling distorts timings: an estimated {100 * errors[name].transfer:+.0f}% in transfer time and "
            f"{100 * errors[name].elapsed:+.0f}% in elapsed time for {name}{suffix}"
        )
        yield Caveat("scaling", "warning", text, tuple(outliers), "confirm without workload.scale")
    if unknown := [name for name, error in errors.items() if error.unknown]:
        suffix = f" and {len(unknown) - 1} more" if unknown[1:] else ""
        text = f"The scaling error is unknown for {unknown[0]}{suffix}: {errors[unknown[0]].unknown}"
        yield Caveat("scaling", "warning", text, tuple(unknown))


def format_scale_warning(errors: Mapping[str, ScaleEstimate]) -> str:
    """Join the warnings of `find_scale_caveats`."""
    return ". ".join(map(str, find_scale_caveats(errors)))
