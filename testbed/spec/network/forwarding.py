"""The `network.forwarding` key."""

from __future__ import annotations

from typing import Annotated, Literal, TypeAlias

from pydantic import Field

Forwarding: TypeAlias = Annotated[Literal["routed", "sdn"], Field(examples=["sdn"])]
"""Forwarding mode: `routed` (Linux routers with static routes) or `sdn` (Open vSwitch with a rerouting controller)."""
