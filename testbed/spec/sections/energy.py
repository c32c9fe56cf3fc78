"""The `energy` section of an experiment: what its devices use.

    energy: {computing: 10 W, waiting: 3 W, sent: 5 J/MB, received: 4 J/MB}     each worker
    energy: raspberry-pi-4                            or a published device, see `testbed profiles`
    energy: ./laptop.yaml                             or a profile with the key `energy`
    energy: {device: raspberry-pi-4, sent: 5 J/MB}    or a device with other values for some keys
    energy: [raspberry-pi-4, orange-pi-5]             or one of these for each worker
    energy: {workers: raspberry-pi-4, server: {waiting: 60 W}}      and the server, which else does not count

It changes no run, only what is made of its records.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Annotated, Any

from pydantic import Field, PlainValidator, TypeAdapter, ValidationInfo

from testbed.network.model import Network
from testbed.spec.catalogue import Context
from testbed.spec.parsing.diagnostics import Place, shown, unknown
from testbed.spec.parsing.paths import read_relative
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import JoulesPerByte, Watts
from testbed.spec.sections.power import Power, PowerSection
from testbed.spec.sections.profiles import published, read_profile


@dataclass(frozen=True)
class Energy:
    """Who uses what."""

    workers: Power | tuple[Power, ...]
    """of every worker, or of each in rank order."""
    server: Power | None = None
    """None leaves it out."""

    def finding(self, network: Network) -> tuple[Place, str] | None:
        """What does not fit the network, and the remedy."""
        if isinstance(self.workers, tuple) and len(self.workers) != len(network.workers):
            fault = f"has {len(self.workers)} for {len(network.workers)} workers"
            return (), f"{fault}; write one for each, or a single one for all."
        if self.server is not None and network.server is None:
            return ("server",), "the network has no server; remove it."
        if self.server is not None and network.server in network.workers:
            return ("server",), f"{network.server} is also a worker, whose energy counts already; remove it."
        return None

    def of(self, network: Network) -> dict[str, Power]:
        """The power of each host that counts."""
        each = self.workers if isinstance(self.workers, tuple) else (self.workers,) * len(network.workers)
        server = {} if self.server is None or network.server is None else {network.server: self.server}
        return dict(zip(network.workers, each, strict=True)) | server


def _device(value: Any, info: ValidationInfo) -> Power:
    """The power in a profile."""
    if isinstance(value, str) and value.endswith((".yaml", ".yml")):
        own = read_relative(value, Context.of(info).folder, read_profile, 'its path, like "./laptop.yaml",')
        if own.energy is None:
            raise ValueError(f'{shown(value)} has no energy; add it there, like "energy: {PowerSection.example()}".')
        return own.energy.power
    known = {name: profile.energy.power for name, profile in published().items() if profile.energy}
    sample = PowerSection.example()
    if not isinstance(value, str):
        raise ValueError(f"{shown(value)} is not a device; write {sample}, or a name like {min(known)}.")
    if value not in known:
        raise ValueError(unknown(value, f"a device, or a mapping like {sample}", known))
    return known[value]


class _Adjusted(Section):
    """A device with other values for some keys."""

    device: Annotated[Power, PlainValidator(_device), Field(examples=["raspberry-pi-4"])]
    computing: Annotated[Watts | None, Field(examples=["10 W"])] = None
    waiting: Annotated[Watts | None, Field(examples=["3 W"])] = None
    sent: Annotated[JoulesPerByte | None, Field(examples=["5 J/MB"])] = None
    received: Annotated[JoulesPerByte | None, Field(examples=["4 J/MB"])] = None

    @property
    def power(self) -> Power:
        """The device's, with these values."""
        return replace(self.device, **self.model_dump(exclude={"device"}, exclude_none=True))


class _ServerSection(PowerSection):
    """What a server uses; averaging takes no time, so that it need not say what it uses meanwhile."""

    computing: Annotated[Watts, Field(examples=["100 W"])] = 0.0
    waiting: Annotated[Watts, Field(examples=["60 W"])]


def _power(value: Any, info: ValidationInfo, section: type[PowerSection] = PowerSection) -> Power:
    if not isinstance(value, dict):
        return _device(value, info)
    if "device" in value:
        return _Adjusted.model_validate(value, context=info.context).power
    return section.model_validate(value, context=info.context).power


def _server(value: Any, info: ValidationInfo) -> Power:
    return _power(value, info, _ServerSection)


_each = TypeAdapter(tuple[Annotated[Power, PlainValidator(_power)], ...])


def _workers(value: Any, info: ValidationInfo) -> Power | tuple[Power, ...]:
    """One power for all workers, or one for each in rank order."""
    if isinstance(value, list):
        return _each.validate_python(value, context=info.context)
    return _power(value, info)


class _WithServer(Section):
    workers: Annotated[Power | tuple[Power, ...], PlainValidator(_workers), Field(examples=["raspberry-pi-4"])]
    server: Annotated[Power | None, PlainValidator(_server), Field(examples=["{waiting: 60 W}"])] = None


def read_energy(value: Any, info: ValidationInfo) -> Energy:
    """The validator of the section."""
    if isinstance(value, dict) and value.keys() & _WithServer.model_fields.keys():
        section = _WithServer.model_validate(value, context=info.context)
        return Energy(section.workers, section.server)
    return Energy(_workers(value, info))
