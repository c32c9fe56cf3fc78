"""The `gpu` section of a device profile, from which `compute.device` charges the operators of programs."""

from typing import Annotated, Any

from pydantic import Field, PlainValidator

from testbed.spec.gpu import Gpu
from testbed.spec.parsing.diagnostics import value_error
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.parsing.units import FLOP_RATE, PERCENTAGE, Size, parse_quantity
from testbed.spec.sections.throughput import ThroughputKey


def parse_flops(value: Any) -> float:
    """Parse a device throughput and return it in FLOP/s."""
    if (flops := parse_quantity(value, FLOP_RATE)) < 1:
        raise value_error("a device throughput of at least 1 FLOP/s", value)
    return flops


@accepts(PERCENTAGE)
def _parse_utilisation(value: Any) -> float:
    fraction = parse_quantity(value, PERCENTAGE)
    if not 0.01 <= fraction <= 1:
        raise value_error("a utilisation from 1% to 100%", value)
    return fraction


FlopsKey = Annotated[float | None, PlainValidator(parse_flops), Field(examples=["10 TFLOP/s"])]
UtilisationKey = Annotated[float | None, PlainValidator(_parse_utilisation), Field(examples=["50%"])]


class _PeakFlopsSection(Section):
    float64: FlopsKey = None
    float32: FlopsKey
    tf32: FlopsKey = None
    bfloat16: FlopsKey = None
    float16: FlopsKey = None
    float8: FlopsKey = None
    int8: FlopsKey = None


class GpuSection(Section):
    """The data sheet of a GPU and its utilisation; see `Gpu`."""

    flops: Annotated[_PeakFlopsSection, Field(examples=["{float32: 19.5 TFLOP/s, bfloat16: 312 TFLOP/s}"])]
    memory: Annotated[Size, Field(gt=0, examples=["80 GiB"])]
    memory_bandwidth: ThroughputKey
    host_bandwidth: ThroughputKey
    utilisation: UtilisationKey
    interconnect: ThroughputKey = None

    def to_gpu(self, name: str) -> Gpu:
        """Build the model of the device."""
        values = dict(self)
        values["flops"] = {kind: rate for kind, rate in self.flops if rate}
        return Gpu(name, **values)
