"""What notebooks and tests of version 0.1.0 import is still there, and is the same."""

from __future__ import annotations

import importlib

import pytest

from testbed.compat import FORMER


@pytest.mark.parametrize(("former", "name"), FORMER.items())
def test_a_former_name_gives_the_module_itself(former: str, name: str) -> None:
    assert importlib.import_module(former) is importlib.import_module(name)
    assert importlib.import_module(name).__name__ == name


def test_classes_are_the_same_by_both_names() -> None:
    from testbed.analysis.summary import Summary as Former

    from testbed.analysis.measures.summary import Summary

    assert Former is Summary
