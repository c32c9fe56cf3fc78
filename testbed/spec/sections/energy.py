"""The `energy` section: power consumption of the hosts.

    energy: {computing: 10 W, waiting: 3 W, sent: 5 J/MB, received: 4 J/MB}     applies to every worker
    energy: raspberry-pi-4                            or a built-in device; see `testbed profiles`
    energy: ./laptop.yaml                             or a profile with an `energy` key
    energy: {device: raspberry-pi-4, sent: 5 J/MB}    or a device with overrides
    energy: [raspberry-pi-4, orange-pi-5]             or one entry per worker
    energy: {workers: raspberry-pi-4, server: {waiting: 60 W}}      the server is excluded unless listed

This section affects only the analysis, not the runs.
"""

from dataclasses import dataclass, replace
from typing import Annotated, Any

from pydantic import Field, PlainValidator, TypeAdapter, ValidationInfo

from testbed.network.model import Network
from testbed.spec.catalogue import Context
from testbed.spec.parsing.diagnostics import field_error, format_unknown, quote, value_error
from testbed.spec.parsing.paths import read_relative
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.parsing.spelling import match_choice
from testbed.spec.parsing.units import JoulesPerByte, Watts
from testbed.spec.sections.power import Power, PowerSection
from testbed.spec.sections.profiles import load_builtin_profiles, read_profile


@dataclass(frozen=True)
class Energy:
    """Power models of the workers and the server."""

    workers: Power | tuple[Power, ...]
    """One model for all workers, or one per worker in rank order."""
    server: Power | None = None
    """Power model of the server, or None to exclude it."""

    def check(self, network: Network) -> None:
        """Raise a `ValidationError` if the section does not match the hosts of `network`."""
        if isinstance(self.workers, tuple) and len(self.workers) != len(network.workers):
            raise field_error(f"expected one entry per worker ({len(network.workers)}), got {len(self.workers)}.")
        if self.server is not None and network.server is None:
            raise field_error("the network has no server; remove this key.", "server")
        if self.server is not None and network.server in network.workers:
            raise field_error(f"{network.server} is already counted as a worker; remove this key.", "server")

    def assign_to_hosts(self, network: Network) -> dict[str, Power]:
        """Return the power model of each metered host."""
        models = self.workers if isinstance(self.workers, tuple) else (self.workers,) * len(network.workers)
        server = {} if self.server is None or network.server is None else {network.server: self.server}
        return dict(zip(network.workers, models, strict=True)) | server


def _load_device(value: Any, info: ValidationInfo) -> Power:
    """Load the power model of a built-in or custom device profile."""
    example = PowerSection.format_example()
    if isinstance(value, str) and value.endswith((".yaml", ".yml")):
        custom = read_relative(value, Context.get(info).base_dir, read_profile, "a device profile")
        if custom.energy is None:
            raise ValueError(f'{quote(value)} has no power data; add e.g. "energy: {example}".')
        return custom.energy.power
    devices = {name: profile.energy.power for name, profile in load_builtin_profiles().items() if profile.energy}
    if not isinstance(value, str):
        raise value_error(f"a device such as {min(devices)} or a mapping such as {example}", value)
    value = match_choice(value, devices)
    if value not in devices:
        raise ValueError(format_unknown(value, f"a device or a mapping such as {example}", devices))
    return devices[value]


class _DeviceOverrides(Section):
    """Device profile with overrides."""

    device: Annotated[Power, PlainValidator(_load_device), Field(examples=["raspberry-pi-4"])]
    computing: Annotated[Watts | None, Field(examples=["10 W"])] = None
    waiting: Annotated[Watts | None, Field(examples=["3 W"])] = None
    sent: Annotated[JoulesPerByte | None, Field(examples=["5 J/MB"])] = None
    received: Annotated[JoulesPerByte | None, Field(examples=["4 J/MB"])] = None

    @property
    def power(self) -> Power:
        """Power model of the device with the overrides applied."""
        return replace(self.device, **self.model_dump(exclude={"device"}, exclude_none=True))


class _ServerSection(PowerSection):
    """Server power model. `computing` is optional because aggregation takes no time by default."""

    computing: Annotated[Watts, Field(examples=["100 W"])] = 0.0
    waiting: Annotated[Watts, Field(examples=["60 W"])]


def _parse_power(value: Any, info: ValidationInfo, section: type[PowerSection] = PowerSection) -> Power:
    if not isinstance(value, dict):
        return _load_device(value, info)
    if "device" in value:
        return _DeviceOverrides.model_validate(value, context=info.context).power
    return section.model_validate(value, context=info.context).power


@accepts(str, _DeviceOverrides, _ServerSection)
def _parse_server(value: Any, info: ValidationInfo) -> Power:
    return _parse_power(value, info, _ServerSection)


_PowerInput = str | _DeviceOverrides | PowerSection
_POWER_LIST = TypeAdapter(tuple[Annotated[Power, PlainValidator(_parse_power)], ...])


@accepts(_PowerInput, list[_PowerInput])
def _parse_workers(value: Any, info: ValidationInfo) -> Power | tuple[Power, ...]:
    """Parse one power model for all workers, or a list in rank order."""
    if isinstance(value, list):
        return _POWER_LIST.validate_python(value, context=info.context)
    return _parse_power(value, info)


class _RolesSection(Section):
    workers: Annotated[Power | tuple[Power, ...], PlainValidator(_parse_workers), Field(examples=["raspberry-pi-4"])]
    server: Annotated[Power | None, PlainValidator(_parse_server), Field(examples=["{waiting: 60 W}"])] = None


@accepts(_PowerInput, list[_PowerInput], _RolesSection)
def parse_energy(value: Any, info: ValidationInfo) -> Energy:
    """Parse the `energy` section."""
    if isinstance(value, dict) and value.keys() & _RolesSection.model_fields.keys():
        section = _RolesSection.model_validate(value, context=info.context)
        return Energy(section.workers, section.server)
    return Energy(_parse_workers(value, info))
