"""Validation of programs and working directories against a container image."""

import os

from testbed.engines.images.image import Image
from testbed.engines.images.symlinks import which
from testbed.errors import UserError


def is_local_program(cwd: str, program: str) -> bool:
    """Return whether `program` is a path inside the working directory, which every container mounts."""
    return "/" in program and _contains(cwd, os.path.abspath(os.path.join(cwd, program)))


def require_program(image: Image, path: str, program: str) -> None:
    """Raise UserError if the image has no such program."""
    if which(str(image.root), program, path) is None:
        raise UserError(f"image {image.name}: {program} not found; install it in the image, or give its path")


def validate_workdir(image: Image, path: str, cwd: str) -> None:
    """Raise UserError if mounting the working directory would hide /etc or a PATH entry of the image."""
    for required in (*path.split(":"), "/etc"):
        if _contains(cwd, required):
            raise UserError(f"mounting {cwd} would hide {required} in image {image.name}; use another directory")


def _contains(parent: str, path: str) -> bool:
    return os.path.commonpath([parent, path]) == parent if path.startswith("/") else False
