"""Exceptions for container images."""

from __future__ import annotations

from testbed.errors import UserError


class ImageFault(UserError):
    """A container image is missing, invalid or unsupported."""
