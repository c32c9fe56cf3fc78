"""How packets are forwarded between sites: `forwarding: sdn` in any network section."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

from pydantic import Field

Forwarding: TypeAlias = Annotated[Literal["routed", "sdn"], Field(examples=["sdn"])]
"""`routed`: Linux routers with static routes. `sdn`: Open vSwitch with a controller that finds new paths by itself."""
