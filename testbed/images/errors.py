"""Why an image cannot be used."""

from __future__ import annotations

from testbed.errors import UserError


class ImageFault(UserError):
    """The message names the image, says what is wrong with it, and how to fix it."""
