"""The step time in a sweep over the batch size."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from testbed.spec.loader.matrix import KEY as MATRIX
from testbed.spec.loader.matrix import Cell, set_field
from testbed.spec.parsing.units import DURATION, parse_quantity
from testbed.spec.parsing.yaml_loader import Document

AXIS = "workload.batch_size"
STEP = ("compute", "step")


def scale_steps(file: Document, cells: Sequence[Cell]) -> list[Cell]:
    """Make a plain `step` proportional to a swept batch size. It is the time for the file's size, or else the first."""
    if not cells[0].values or AXIS not in file.value[MATRIX]:
        return list(cells)
    reference = _get_batch_size(file) or _get_batch_size(cells[0].document)
    return [_scale_step(file, cell, reference) for cell in cells]


def _scale_step(file: Document, cell: Cell, reference: int) -> Cell:
    document = cell.document
    batch_size = _get_batch_size(document)
    has_own_step = any(edit[:2] in (STEP[:1], STEP) for edit in document.edits[len(file.edits) :])
    if has_own_step or not batch_size or not reference or batch_size == reference:
        return cell
    with suppress(KeyError, TypeError, ValueError):  # any other step depends on the batch, or is reported as invalid
        seconds = parse_quantity(document.value["compute"]["step"], DURATION) * batch_size / reference
        document = set_field(document, ".".join(STEP), f"{seconds:.12g} s", document.line(STEP))
    return replace(cell, document=document)


def _get_batch_size(document: Document) -> int:
    """Return the batch size, or 0 if it is missing or invalid."""
    workload = document.value.get("workload")
    size = workload.get("batch_size") if isinstance(workload, dict) else None
    return size if type(size) is int and size > 0 else 0
