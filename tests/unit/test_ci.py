"""The tests that `.ci/run` selects exist, cover every optional part, and cannot be left out unnoticed."""

import re
import subprocess
import sys
from importlib.metadata import PackageNotFoundError, packages_distributions, requires

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from testbed.paths import PACKAGE, PROJECT
from tests import ci
from tests.support.core_size import OPTIONAL_PARTS
from tests.support.timeout import TIMEOUT

SAMPLE_TESTS = """\
import pytest

def test_passes(): pass

@pytest.mark.parametrize("case", [1, pytest.param(2, marks=pytest.mark.skip)])
def test_skips_one_case(case): pass

def test_absent_but_with_a_longer_name(): pass
"""


def test_every_optional_part_and_tool_has_a_test():
    tools = {f"tools/{file.parent.name}" for file in PACKAGE.glob("tools/*/__init__.py")}
    assert ci.OPTIONAL_PARTS.keys() == {*OPTIONAL_PARTS, *tools} - {"tools"}


def test_selected_tests_exist():
    for tests in ci.PARTS.values():
        for test in tests:
            file, _, function = test.partition("[")[0].partition("::")
            source = (PROJECT / "tests" / file).read_text()
            assert not function or f"def {function}(" in source, test


def test_skipped_and_absent_parts_are_reported(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_x.py").write_text(SAMPLE_TESTS)
    report = tmp_path / "junit.xml"
    assert ci.list_omissions(["test_x.py"], report) == ["tests/test_x.py did not run"]

    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", f"--junitxml={report}"]
    subprocess.run(command, cwd=tmp_path, check=True, timeout=TIMEOUT)
    tests = ["test_x.py::test_passes", "test_x.py::test_skips_one_case", "test_x.py::test_absent", "test_x.py"]
    assert [omission.partition(";")[0] for omission in ci.list_omissions(tests, report)] == [
        "tests/test_x.py::test_skips_one_case was skipped",
        "tests/test_x.py::test_absent did not run",
        "tests/test_x.py was skipped",
    ]


def list_dependencies(requirement: str) -> set[str]:
    """Return the names of the distributions that a requirement installs."""
    visited = set()
    pending = [Requirement(requirement)]
    while pending:
        parent = pending.pop()
        for extra in ("", *parent.extras):
            key = (canonicalize_name(parent.name), extra)
            if key in visited:
                continue
            visited.add(key)
            try:
                children = map(Requirement, requires(parent.name) or ())
            except PackageNotFoundError:
                continue
            pending += [child for child in children if not child.marker or child.marker.evaluate({"extra": extra})]
    return {name for name, _ in visited}


@pytest.mark.slow
def test_routine_tests_need_only_the_core_extra():
    """`.ci/run` only collects them with that extra, which misses imports in functions and in generated files."""
    core = list_dependencies("wan-testbed[test-core]")
    assert "hypothesis" in core and "playwright" not in core
    providers = packages_distributions()
    others = [module for module, names in providers.items() if core.isdisjoint(map(canonicalize_name, names))]
    others = set(others) - {"pip", "tests"}
    unguarded = []
    for file in (file for directory in ci.ROUTINE_DIRS for file in (PROJECT / directory).rglob("test_*.py")):
        source = file.read_text()
        if re.search(r"^pytestmark = .*exhaustive", source, re.MULTILINE):
            continue
        for block in source.split("\n\n\n"):
            modules = others.intersection(re.findall(r"^ *(?:lazy )?(?:from|import) (\w+)", block, re.MULTILINE))
            # A block that is not a test may serve any test of its file.
            scope = block if "def test_" in block else source
            if modules and not re.search("exhaustive|importorskip", scope):
                unguarded.append((file.name, modules))
    assert unguarded == []
