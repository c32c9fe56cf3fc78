"""The tests that `.ci/run` selects exist, and cover every optional part."""

from testbed.paths import PACKAGE, PROJECT
from tests import ci
from tests.support.core_size import OPTIONAL_PARTS


def test_every_optional_part_and_tool_has_a_test():
    tools = {f"tools/{file.parent.name}" for file in PACKAGE.glob("tools/*/__init__.py")}
    assert ci.OPTIONAL_PARTS.keys() == {*OPTIONAL_PARTS, *tools} - {"tools"}


def test_selected_tests_exist():
    for tests in ci.PARTS.values():
        for test in tests:
            file, _, function = test.partition("[")[0].partition("::")
            source = (PROJECT / "tests" / file).read_text()
            assert not function or f"def {function}(" in source, test
