"""How the data is split among the workers: `partition: iid` or `partition: {dirichlet: 0.1}`."""

from __future__ import annotations

from typing import Annotated, Any, ClassVar, TypeAlias

from pydantic import Field, PlainValidator

from testbed.spec.parsing.diagnostics import shown, unknown
from testbed.spec.parsing.section import Section
from testbed.spec.run import Partition

WORDS = ("iid", "natural", "contiguous")
"""At random, by the origin of the samples, and one piece after the other in their order."""


class _Skew(Section):
    """Exactly one of these keys, with its number."""

    key_kind: ClassVar[str] = "a partition"

    dirichlet: Annotated[float, Field(ge=0.001, le=1e6, examples=["0.1"])] = 0.0
    """Concentration of each worker's shares of labels; the smaller, the fewer labels."""
    shards: Annotated[int, Field(ge=1, examples=["2"])] = 0
    """shards of the samples sorted by label, for each worker."""
    classes: Annotated[int, Field(ge=1, examples=["2"])] = 0
    """classes for each worker."""
    quantity: Annotated[float, Field(gt=0, le=10, examples=["1.5"])] = 0.0
    """Standard deviation of the logarithm of a worker's number of samples."""


def _partition(value: Any) -> Partition:
    if isinstance(value, str) and value in WORDS:
        return value
    if isinstance(value, str):
        if value in _Skew.model_fields:
            raise ValueError(f'{shown(value)} needs a number; write it like "{{{value}: {_Skew._sample(value)}}}".')
        raise ValueError(unknown(value, "a partition", [*WORDS, *_Skew.model_fields]))
    if not isinstance(value, dict) or len(value) != 1:
        raise ValueError(f'{shown(value)} is not one partition; write "iid", or one like "{{dirichlet: 0.1}}".')
    partition: Partition = _Skew.model_validate(value).model_dump(exclude_unset=True)
    return partition


PartitionKey: TypeAlias = Annotated[Partition, PlainValidator(_partition), Field(examples=["iid"])]
"""Plain data, as a `RunSpec` holds it."""
