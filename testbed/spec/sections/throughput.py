"""The `compression` and `aggregation` keys, used in the `compute` section and in device profiles."""

from typing import Annotated, Any

from pydantic import Field, PlainValidator

from testbed.spec.parsing.diagnostics import value_error
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.parsing.units import RATE, parse_quantity
from testbed.spec.throughput import COMPRESSION_METHODS, Compression

MIN_THROUGHPUT = 8e3
"""Minimum throughput in bit/s."""


@accepts(RATE)
def _parse_throughput(value: Any) -> float:
    rate = parse_quantity(value, RATE)
    if rate < MIN_THROUGHPUT:
        raise value_error("a throughput of at least 1 kB/s", value)
    return rate


ThroughputKey = Annotated[float | None, PlainValidator(_parse_throughput), Field(examples=["2 GB/s"])]


class _CompressionSection(Section):
    quantisation: ThroughputKey = None
    top_k: ThroughputKey = None
    low_rank: ThroughputKey = None
    dct: ThroughputKey = None


@accepts(RATE, _CompressionSection)
def _parse_compression(value: Any) -> Compression:
    if isinstance(value, dict):
        return Compression(**dict(_CompressionSection.model_validate(value)))
    return Compression(**dict.fromkeys(COMPRESSION_METHODS, _parse_throughput(value)))


CompressionKey = Annotated[Compression | None, PlainValidator(_parse_compression), Field(examples=["500 MB/s"])]
