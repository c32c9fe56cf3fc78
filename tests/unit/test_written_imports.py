"""Code that the testbed gives to users imports only names that the API reference documents."""

import ast
import importlib
import os
import re
import sys
from pathlib import Path
from types import ModuleType
from unittest import mock

import pytest

import testbed as tb
from testbed.commands.templates.generate import copy_algorithm, create_algorithm
from testbed.node.algorithm_loader import list_algorithm_names
from testbed.usercode.export import export_definition
from tests.support.orphans import ROOT

WRITTEN_BY_0_2_2198 = {
    "testbed.node.algorithm_loader": ["find_algorithm", "load_algorithm_file"],
    "testbed.spec.network.topology": ["parse_topology"],
    "testbed.spec.parsing.diagnostics": ["to_diagnostics"],
    "testbed.spec.run": ["AlgorithmConfig"],
    "testbed.usercode.hidden_globals": ["restore_global"],
    "testbed.workload.datasets.registry": ["get_dataset_info", "load_dataset"],
    "testbed.workload.datasets.table_text": ["read_labelled_text"],
    "testbed.workload.models.resnet": ["Block"],
}
"""Internal names that are in users' files, because that version put them there."""


def list_documented() -> set[str]:
    names = {"testbed.Algorithm", "testbed.Node"}  # the page's introduction names these
    for section in (ROOT / "docs" / "api.md").read_text().split("\n## ")[1:]:
        module = section.partition("\n")[0]
        names |= {module, *(f"{module}.{name}" for name in re.findall(r"^### (\w+)$", section, re.MULTILINE))}
    return names


DOCUMENTED = list_documented()


def list_undocumented(source: str) -> set[str]:
    """Return the names that a source imports from the testbed or reads from `tb`, and that the reference lacks."""
    names = set()
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Import(names=aliases):
                names |= {alias.name for alias in aliases}
            case ast.ImportFrom(module=str(module), names=aliases):
                names |= {f"{module}.{alias.name}" for alias in aliases}
            case ast.Attribute(value=ast.Name(id="tb" | "testbed"), attr=name):
                names.add(f"testbed.{name}")
    return {name for name in names if name.partition(".")[0] == "testbed"} - DOCUMENTED


def find_offenders(files: list[Path]) -> dict[str, set[str]]:
    assert files
    return {file.name: names for file in files if (names := list_undocumented(file.read_text()))}


def test_finds_internal_names() -> None:
    source = "import testbed.paths, testbed as tb\nfrom testbed.api import Node, graphs\ntb.run(tb.compat)"
    assert list_undocumented(source) == {"testbed.paths", "testbed.api.graphs", "testbed.compat"}


def test_shipped_examples() -> None:
    assert find_offenders([*ROOT.glob("experiments/**/*.py"), *ROOT.glob("topologies/**/*.py")]) == {}


def test_new_algorithm_and_its_test(tmp_path: Path) -> None:
    create_algorithm("mine", tmp_path)
    assert find_offenders(list(tmp_path.glob("*.py"))) == {}


def test_copies_of_built_in_algorithms_and_their_tests(tmp_path: Path) -> None:
    for index, name in enumerate(list_algorithm_names()):
        copy_algorithm(f"mine{index}", name, tmp_path)
    assert find_offenders(list(tmp_path.glob("*.py"))) == {}


def test_notebook_template() -> None:
    text = (ROOT / "testbed" / "commands" / "templates" / "notebook.txt").read_text()
    code = [*re.findall(r"^(?:from|import) testbed.*", text, re.MULTILINE), *re.findall(r"\btb\.\w+", text)]
    assert "tb.load_or_run" in code
    assert list_undocumented("\n".join(code)) == set()


def test_code_exported_from_a_notebook(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cell = tmp_path / "cell.py"
    cell.write_text("import os\nPIN = os.environ['PIN']\ndef read():\n    return PIN\n")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
    namespace = vars(sys.modules["__main__"])
    with mock.patch.dict(os.environ, PIN="7391"):  # the export adds a variable
        exec(compile(cell.read_text(), cell, "exec"), namespace)
        exported = Path(export_definition(namespace["read"]).removesuffix(":read"))
    assert "restore_global(" in exported.read_text()
    assert find_offenders([exported]) == {}


def test_files_of_an_earlier_version_can_be_imported() -> None:
    for module, names in WRITTEN_BY_0_2_2198.items():
        assert set(names) <= vars(importlib.import_module(module)).keys()


def test_load_algorithm_takes_a_name_or_a_file(tmp_path: Path) -> None:
    file = create_algorithm("mine", tmp_path).algorithm
    assert [tb.load_algorithm(source).__name__ for source in ("AD-PSGD", file, str(file))] == ["ADPSGD", "Mine", "Mine"]
    with pytest.raises(tb.UserError, match='did you mean "fedavg"'):
        tb.load_algorithm("fedavgg")


def test_load_network_applies_keys() -> None:
    network = tb.load_network("aws13", {"bandwidth": "7 Mbit/s", "workers": 2}).network
    assert (network.workers, {link.forward.rate for link in network.links}) == (("w1", "w2"), {7e6})
    with pytest.raises(tb.UserError, match="bandwidth: missing"):
        tb.load_network("aws13")


def test_load_dataset_returns_arrays() -> None:
    data = tb.load_dataset("digits")
    assert len(data.train_inputs) + len(data.test_inputs) == 1797  # the size of scikit-learn's dataset
    with pytest.raises(tb.UserError, match='did you mean "digits"'):
        tb.load_dataset("digit")
