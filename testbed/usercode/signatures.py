"""Signatures of users' functions."""

import inspect
from annotationlib import Format
from collections.abc import Callable
from typing import Any


def read_signature(function: Callable[..., Any]) -> inspect.Signature:
    """Return a signature, even if an annotation names something that is imported only for type checkers."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)
