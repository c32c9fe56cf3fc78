"""Static checks of the import graph and of module names in strings."""

import re

import grimp
import networkx as nx
import pytest

from testbed.compat import load_renames
from testbed.paths import PACKAGE, PROJECT


@pytest.fixture(scope="module")
def graph():
    return grimp.build_graph("testbed", cache_dir=None)


def test_no_import_cycles(graph):
    """Imports in functions and under TYPE_CHECKING are included."""
    imports = nx.DiGraph({module: graph.find_modules_directly_imported_by(module) for module in graph.modules})
    assert [cycle for cycle in nx.strongly_connected_components(imports) if len(cycle) > 1] == []


def test_module_names_in_strings_exist(graph):
    files = [*PACKAGE.rglob("*.py"), *PACKAGE.rglob("*.sh"), PROJECT / "Dockerfile", PROJECT / "Makefile"]
    pattern = re.compile(r'(?:"|-m |from )(testbed(?:\.\w+)+)["\s]')
    names = {name for file in files for name in pattern.findall(file.read_text())}
    assert "testbed.engines.virtual.init" in names
    not_modules = {"testbed.run", "testbed.events"}  # a function and a logger
    assert {name for name in names - graph.modules - not_modules if not name.startswith("testbed.shipped")} == set()


def test_old_module_names_are_not_reused(graph):
    assert load_renames()["names"].keys() & graph.modules == set()
