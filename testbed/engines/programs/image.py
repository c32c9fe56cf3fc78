"""Programs in the file system of an image: whether they are there, and may run in the user's folder."""

from __future__ import annotations

import os

from testbed.errors import UserError
from testbed.images.image import Image
from testbed.images.symlinks import which


def is_in(folder: str, program: str) -> bool:
    """Whether a program is given by its path, and lies in the user's folder, which every container has."""
    return "/" in program and _holds(folder, os.path.abspath(os.path.join(folder, program)))


def require_program(image: Image, path: str, program: str) -> None:
    """Raise UserError if the image has no such program."""
    if which(str(image.root), program, path) is None:
        raise UserError(f"the image {image.name} has no program {program}; install it there, or give its path")


def require_place(image: Image, path: str, folder: str) -> None:
    """Raise UserError if the user's folder, which keeps its path in containers, would hide what they need."""
    for needed in (*path.split(":"), "/etc"):
        if _holds(folder, needed):
            raise UserError(f"in a container, {folder} would hide {needed} of the image {image.name}; work elsewhere")


def _holds(folder: str, path: str) -> bool:
    return os.path.commonpath([folder, path]) == folder if path.startswith("/") else False
