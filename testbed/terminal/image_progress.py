"""Unpacking an image, with its progress."""

from __future__ import annotations

from rich.console import Console

from testbed.images.image import unpacked


def unpack_image(name: str) -> None:
    """Unpack an image if that has not been done yet."""
    with Console(stderr=True).status("") as status:
        unpacked(name, lambda done: status.update(f"unpacking {name}: {done:.0%}"))
