"""Modules by their names in version 0.1.0, which notebooks and tests that people wrote or were given then import."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType

FORMER = {
    "testbed.analysis.answer": "testbed.analysis.text.headline",
    "testbed.analysis.figure": "testbed.analysis.figures.comparison",
    "testbed.analysis.milestones": "testbed.analysis.measures.milestones",
    "testbed.analysis.summary": "testbed.analysis.measures.summary",
    "testbed.runtime": "testbed.node",
    "testbed.runtime.finder": "testbed.node.algorithm_loader",
}


class _FormerNames(MetaPathFinder, Loader):
    """Gives the module itself, so that its classes stay the same ones."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        return ModuleSpec(fullname, self) if fullname in FORMER else None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(FORMER[module.__name__])


def install() -> None:
    """Have Python find them from now on."""
    sys.meta_path.insert(0, _FormerNames())
