"""Progress display for unpacking container images."""

from rich.console import Console

from testbed.engines.images.image import prepare_image


def unpack_image(name: str) -> None:
    """Unpack an image unless it is cached, showing progress on stderr."""
    with Console(stderr=True).status("") as status:
        prepare_image(name, lambda fraction: status.update(f"unpacking {name}: {fraction:.0%}"))
