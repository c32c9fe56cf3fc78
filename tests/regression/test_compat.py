"""Tests that deprecated names resolve to their replacements."""

import importlib
import inspect
import pkgutil
import subprocess
import sys

import pytest

from testbed.compat import load_renames
from testbed.errors import UserError, convert_write_errors
from testbed.paths import NETWORKS
from testbed.spec.network.topology import load_topology
from tests.support.timeout import TIMEOUT


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_every_old_name_resolves_to_its_replacement():
    for old_name, new_name in load_renames()["names"].items():
        resolve = pkgutil.resolve_name if ":" in old_name else importlib.import_module
        assert resolve(old_name) is resolve(new_name), old_name
        module = new_name.partition(":")[0]
        assert importlib.import_module(module).__name__ == module


@pytest.mark.exhaustive
def test_warnings_point_to_the_caller():
    code = "from testbed.whole_file import write_whole\nimport testbed.browse.digest as module; print(module.__name__)"
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=TIMEOUT, check=True)
    assert result.stdout == "testbed.tools.dashboard.summary\n"
    assert result.stderr.splitlines()[:2] == [
        "<string>:1: DeprecationWarning: testbed.whole_file is deprecated; use testbed.atomic_write",
        "<string>:1: DeprecationWarning: testbed.atomic_write.write_whole is deprecated; "
        "use testbed.atomic_write.write_atomically",
    ]


def test_unknown_names_raise_the_usual_errors():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("testbed.spec.unknown")
    assert not hasattr(importlib.import_module("testbed.paths"), "unknown")


def test_old_keywords_map_to_existing_parameters():
    for module, functions in load_renames()["keywords"].items():
        for name, renames in functions.items():
            parameters = inspect.signature(pkgutil.resolve_name(f"{module}:{name}")).parameters.keys()
            assert parameters >= set(renames.values()) and parameters.isdisjoint(renames), name


def test_old_keyword_is_forwarded(tmp_path):
    with pytest.deprecated_call(match="use hint"):
        context = convert_write_errors(remedy="retry")
    with pytest.raises(UserError, match=r"; retry$"), context:
        tmp_path.write_text("")


def test_old_member_is_forwarded():
    topology = load_topology(NETWORKS / "aws10.yaml")
    with pytest.deprecated_call(match="use coordinates"):
        assert topology.places is topology.coordinates
