"""Tests for the export of definitions with the variables that they depend on."""

import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from testbed.api import Algorithm, Seconds, Vector
from testbed.errors import UserError
from testbed.node.algorithm_loader import load_algorithm_file
from testbed.usercode.export import export_definition
from testbed.usercode.loader import load_function
from tests.support.timeout import TIMEOUT

steps = 5


@pytest.fixture(autouse=True)
def cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))


def make(steps, rate, size, default):
    import math

    class Idea(Algorithm):
        width = size

        @dataclass(frozen=True)
        class Hyper:
            beta: float = rate

        def get(self, extra=default):
            return math.floor(steps), self.hyper.beta, self.width, extra

        async def worker(self, node): ...

    return Idea


def test_classes_keep_the_values_of_their_closures():
    for values in ((1, 0.5, 3, "a"), (20, 0.25, 4, "b")):
        cls = load_algorithm_file(Path(export_definition(make(*values))))
        assert cls(cls.Hyper()).get() == values


def test_function_keeps_a_local_helper():
    steps = 7

    def double():
        return 2 * steps

    def build():
        return double() + steps

    assert load_function(export_definition(build))() == 21


def test_refuses_a_value_that_was_not_kept():
    steps = 7

    def build(count=2 * steps):
        return count

    with pytest.raises(UserError, match="build uses the variable steps of test_refuses"):
        export_definition(build)


def read_global():
    return steps


def test_refuses_two_variables_of_one_name():
    steps = 7

    def build():
        return steps + read_global()

    with pytest.raises(UserError, match="two variables named steps"):
        export_definition(build)


def export_script(tmp_path, source):
    """Return the reference that a script gets for its function `build`."""
    script = tmp_path / "script.py"
    script.write_text(f"{source}\nfrom testbed.usercode.export import *\nprint(export_definition(build))")
    return subprocess.check_output([sys.executable, script], text=True, timeout=TIMEOUT).strip()


def test_lazy_imports_are_kept_whether_or_not_they_were_used(tmp_path):
    source = """
lazy import math, not_installed
lazy from operator import neg
def build(plot=False):
    return not_installed.plot() if plot else neg(math.floor(2.5))
"""
    reference = export_script(tmp_path, source)
    assert load_function(reference)() == -2
    with pytest.raises(ImportError, match="not_installed"):
        load_function(reference)(plot=True)
    assert export_script(tmp_path, source + "build()") == reference


@pytest.mark.parametrize("statement", ["import", "lazy import"])
def test_submodules_are_imported(tmp_path, statement):
    source = f"{statement} xml.dom.minidom\ndef build(): return xml.dom.minidom.parseString('<a/>').firstChild.tagName"
    file = export_script(tmp_path, source).removesuffix(":build")
    script = f"import runpy; print(runpy.run_path({file!r})['build']())"
    assert subprocess.check_output([sys.executable, "-c", script], text=True, timeout=TIMEOUT) == "a\n"


type Tree[T] = list[Tree[T]] | T


def test_type_aliases_are_copied():
    number = float
    type Rate = number

    def build(tree: Tree[int] = 0):
        return Rate.__value__

    assert load_function(export_definition(build))() is float


class Shape:
    def to_square(self) -> Square: ...


class Square(Shape): ...


def test_subclass_follows_the_base_that_mentions_it():
    def build():
        return Shape.__name__

    assert load_function(export_definition(build))() == "Shape"


def test_frozendict_is_copied_without_its_secrets(tmp_path, monkeypatch):
    monkeypatch.setenv("HUB_TOKEN", "hf_0123456789abcdef")
    source = """
import os
SIZES = [frozendict(a=(1, frozendict()))]
LOGIN = frozendict(token=os.environ["HUB_TOKEN"])
def build():
    return SIZES, LOGIN
"""
    text = Path(export_script(tmp_path, source).rpartition(":")[0]).read_text()
    assert "SIZES = [frozendict({'a': (1, frozendict())})]" in text
    assert "hf_0123456789abcdef" not in text


def test_types_of_the_api_are_imported():
    def build(model: Vector | None = None):
        return Seconds

    assert load_function(export_definition(build))() is Seconds
