"""The `workload` section of an experiment: the data, the model, and how it is trained.

    workload:
      data: fashion-mnist             one of `testbed data list`, or your own: ./mine.py:load
      model: lenet                    one of `testbed models`, or your own: ./mine.py:net
      batch: 32
      lr: 0.1
      partition: {dirichlet: 0.1}     see `testbed.spec.sections.partition`; `partition_by: site` splits among sites
      optimiser: adamw                or sgd, nesterov, adam
      payload: 44.7 MB                size of a model on the network, instead of that of the one trained
      scale: 1/100                    scales down the payload and all rates of the network

Schedules of the learning rate count the samples of all workers, so that every algorithm has the same schedule.
"""

from __future__ import annotations

import re
from collections import Counter
from typing import Annotated, Any, Literal, Self

from pydantic import Field, ModelWrapValidatorHandler, PlainValidator, ValidationInfo, field_validator, model_validator

from testbed.network.model import Network
from testbed.spec.catalogue import Context
from testbed.spec.parsing.diagnostics import refusal, shown, unknown
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import SIZE, parse
from testbed.spec.run import ADAPTIVE, Workload
from testbed.spec.sections.lr_schedule import LrDrops
from testbed.spec.sections.partition import PartitionKey
from testbed.spec.user_code import is_user_code, resolved, unknown_name

MOST_SAMPLES = 10**15
HEAVIEST = 10**12
"""bytes of a model."""
_SHARE = re.compile(r"1\s*/\s*(\d{1,9})")


def _scale(value: Any) -> float:
    """A fraction, written as 1/100 or as a number."""
    if isinstance(value, str) and (match := _SHARE.fullmatch(value.strip())) and int(match[1]):
        return 1 / int(match[1])
    if type(value) in (int, float) and 0 < value <= 1:
        return float(value)
    raise ValueError(f'{shown(value)} is not a fraction of 1; write it like "1/100".')


def _payload(value: Any, info: ValidationInfo) -> int:
    """Bytes, from a size or from the name of a model."""
    models = Context.of(info).catalogue.models
    if isinstance(value, str) and value in models:
        return Context.of(info).catalogue.model_bytes(value, "")
    if isinstance(value, str) and value[:1].isalpha():
        raise ValueError(f'{unknown(value, "a model", models)} Or write a size, like "44.7 MB".')
    size = int(parse(value, SIZE))
    if not 0 < size <= HEAVIEST:
        raise ValueError(f'{shown(value)} is not the size of a model; write up to 1 TB, like "44.7 MB".')
    return size


def _betas(value: Any) -> tuple[float, float]:
    if isinstance(value, list) and len(value) == 2 and all(type(b) in (int, float) and 0 <= b < 1 for b in value):
        return float(value[0]), float(value[1])
    raise ValueError(f"{shown(value)} must be two numbers from 0 to below 1, like [0.9, 0.999].")


class WorkloadSection(Section):
    """The data, the model, and how it is trained."""

    data: Annotated[str, Field(examples=["fashion-mnist"])]
    model: Annotated[str, Field(examples=["mlp"])]
    batch: Annotated[int, Field(ge=1, le=65_536, examples=["32"])]
    """samples in a mini-batch."""
    lr: Annotated[float, Field(gt=0, le=1e6, examples=["0.1"])]
    lr_drops: LrDrops = ()
    lr_warm_up: Annotated[int, Field(ge=0, le=MOST_SAMPLES, examples=["10000"])] = 0
    """Samples of all workers over which the learning rate rises from a tenth to its full value."""
    lr_cosine: Annotated[int | None, Field(ge=1, le=MOST_SAMPLES, examples=["600000"])] = None
    """Samples of all workers over which the learning rate falls to a hundredth, along a cosine."""
    optimiser: Annotated[Literal["sgd", "nesterov", "adam", "adamw"], Field(examples=["adam"])] = "sgd"
    momentum: Annotated[float, Field(ge=0, lt=1, examples=["0.9"])] = 0.0
    betas: Annotated[tuple[float, float], PlainValidator(_betas), Field(examples=["[0.9, 0.999]"])] = (0.9, 0.999)
    """of adam and adamw."""
    weight_decay: Annotated[float, Field(ge=0, le=1e3, examples=["0.0001"])] = 0.0
    clip: Annotated[float | None, Field(gt=0, le=1e9, examples=["1.0"])] = None
    """the maximum norm of a mini-batch's gradient."""
    partition: PartitionKey = "iid"
    partition_by: Annotated[Literal["worker", "site"], Field(examples=["site"])] = "worker"
    payload: Annotated[int | None, PlainValidator(_payload), Field(examples=["44.7 MB"])] = None
    scale: Annotated[float, PlainValidator(_scale), Field(examples=["1/100"])] = 1.0
    _payload_shapes: tuple[tuple[int, ...], ...] | None = None

    @model_validator(mode="wrap")
    @classmethod
    def _keep_payload_shapes(cls, value: Any, handler: ModelWrapValidatorHandler[Self], info: ValidationInfo) -> Self:
        section = handler(value)
        if isinstance(value, dict) and section.payload is not None:
            catalogue, name = Context.of(info).catalogue, value["payload"]
            section._payload_shapes = catalogue.model_shapes(name) if name in catalogue.models else ()
        return section

    @field_validator("data", "model")
    @classmethod
    def _is_known(cls, name: str, info: ValidationInfo) -> str:
        context = Context.of(info)
        kinds = {"data": ("a data set", context.catalogue.data), "model": ("a model", context.catalogue.models)}
        what, known = kinds[str(info.field_name)]
        if is_user_code(name):
            name = resolved(name, context.folder)
            if info.field_name == "data" and (fault := context.catalogue.data_fault(name)):
                raise ValueError(fault)
            return name
        if name not in known:
            raise ValueError(unknown_name(name, what, known))
        return name

    @model_validator(mode="after")
    def _fits_together(self, info: ValidationInfo) -> Self:
        catalogue = Context.of(info).catalogue
        if fault := catalogue.model_fault(self.model, self.data, self.batch):
            raise refusal(fault, "model")
        if self.optimiser == "nesterov" and not self.momentum:
            raise refusal('is missing; nesterov needs one, like "momentum: 0.9".', "momentum")
        if self.optimiser in ADAPTIVE and self.momentum:
            raise refusal(f'does not apply to {self.optimiser}; write "betas: [{self.momentum:g}, 0.999]".', "momentum")
        if self.optimiser not in ADAPTIVE and "betas" in self.model_fields_set:
            raise refusal(f"does not apply to {self.optimiser}; leave it out, or use adam.", "betas")
        if self.lr_cosine is not None and self.lr_warm_up >= self.lr_cosine:
            raise refusal('must be less than "lr_cosine"; write fewer samples.', "lr_warm_up")
        if self.payload is None:
            if self.scale != 1:
                raise refusal('is missing, and "scale" needs one; write it like "payload: 44.7 MB".', "payload")
            return self
        own, wanted = catalogue.model_bytes(self.model, self.data), round(self.payload * self.scale)
        if own > wanted:
            fault = f"comes to {wanted:,} bytes on the network, and {self.model} itself has {own:,}"
            raise refusal(f"{fault}; write more, or train a smaller model.", "payload")
        return self

    def holders(self, network: Network) -> tuple[int, int]:
        """The number of workers or sites that hold a part of the data, and the most workers that share one."""
        if self.partition_by == "worker":
            return len(network.workers), 1
        crowds = Counter(network.site_of(worker).name for worker in network.workers)
        return len(crowds), max(crowds.values())

    def workload(self) -> Workload:
        """The workload as a run holds it."""
        return Workload(**self.model_dump(), payload_shapes=self._payload_shapes)
