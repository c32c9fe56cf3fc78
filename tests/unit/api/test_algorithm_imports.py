"""Static check that algorithms import only `testbed.api` and libraries that do no I/O."""

import ast
from pathlib import Path

import pytest

from testbed.spec.builtin_algorithms import HELPER_MODULES

ALGORITHMS_DIR = Path(__file__).resolve().parents[3] / "algorithms"
ALLOWED = {"testbed.api", "numpy", "scipy", "annotated_types", "dataclasses", "typing", "itertools", "collections",
           "collections.abc", "math", "functools", "__future__", "enum", "contextlib.suppress"}  # fmt: skip


@pytest.mark.parametrize("path", sorted(ALGORITHMS_DIR.glob("*.py")), ids=lambda path: path.name)
def test_imports_are_allowed(path: Path) -> None:
    algorithm = HELPER_MODULES.get(path.stem, path.stem)
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.level == 1 and HELPER_MODULES.get(node.module) == algorithm:
            continue  # its own helper, which this test also checks
        elif isinstance(node, ast.ImportFrom):
            members = [f"{node.module}.{alias.name}" for alias in node.names]
            names = [node.module or ""] if node.module in ALLOWED else members
        else:
            continue
        for name in names:
            assert name in ALLOWED or name.partition(".")[0] in ("numpy", "scipy"), f"{path.name} imports {name}"
