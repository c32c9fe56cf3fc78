"""Exceptions for container images."""

from testbed.errors import UserError


class ImageError(UserError):
    """A container image is missing, invalid or unsupported."""
