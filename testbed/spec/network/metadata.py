"""Keys that describe a network, its source and its sites' coordinates. They do not affect packets."""

from __future__ import annotations

from typing import Annotated, Any, TypeAlias

from pydantic import Field, PlainValidator

from testbed.spec.parsing.diagnostics import refusals, shown
from testbed.spec.parsing.section import Section

SAMPLE = "{paris: [48.9, 2.4]}"


def _places(value: Any) -> dict[str, tuple[float, float]]:
    """Latitude and longitude of each site."""
    if not isinstance(value, dict):
        raise ValueError(f"{shown(value)} is not a mapping of sites to coordinates; write it like {SAMPLE}.")
    wrong = [site for site, place in value.items() if not _on_earth(place)]
    if wrong:
        rule = f"is not a latitude (-90 to 90) and a longitude (-180 to 180); write it like {SAMPLE}."
        raise refusals(((site,), rule) for site in wrong)
    return {site: (float(place[0]), float(place[1])) for site, place in value.items()}


def _on_earth(place: Any) -> bool:
    if not isinstance(place, list) or [type(degrees) in (int, float) for degrees in place] != [True, True]:
        return False
    latitude, longitude = place
    return bool(abs(latitude) <= 90 and abs(longitude) <= 180)


Places: TypeAlias = Annotated[dict[str, tuple[float, float]], PlainValidator(_places), Field(examples=[SAMPLE])]


class Described(Section):
    """The source of a network's numbers, and the coordinates of its sites."""

    source: Annotated[str, Field(examples=["measured by ourselves in May 2025"])] = ""
    """Where the numbers come from and under which licence; shown with the network."""
    places: Places = Field(default_factory=dict)
    """Latitude and longitude of sites, for maps."""
