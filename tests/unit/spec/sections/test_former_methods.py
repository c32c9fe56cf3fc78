"""Tests of the warning about overrides that a built-in algorithm no longer calls."""

import pytest

from testbed.runner.loading import read_document
from testbed.runner.validation.settings_checks import check_training
from testbed.spec.parsing.yaml_loader import Document
from tests.support.custom_workload import SITES, make_sections


@pytest.mark.parametrize(
    ("base", "methods", "advice"),
    [
        ("NetMax", ["_update_policy(self): pass"], ["rename it to update_policy"]),
        ("ADPSGD", ["_is_active(self): pass"], ["edit a copy from testbed new algorithm NAME --template adpsgd"]),
        ("NetMax", ["_plan(self): pass", "update_policy(self): return [self._plan() for _ in 'ab']"], []),
        ("FedAvg", ["_plan(self): pass"], []),
    ],
)
def test_unused_override_warns(tmp_path, unconfined, base, methods, advice):
    lines = [f"from algorithms.{base.lower()} import {base}", f"class Mine({base}):"]
    (tmp_path / "mine.py").write_text("\n".join(lines + [f"    def {method}" for method in methods]))
    sections = make_sections(network=SITES, data="digits", model="softmax") | {"algorithms": ["./mine.py"]}
    sweep = read_document(Document("x.yaml", sections), tmp_path / "x.yaml")
    assert [str(caveat).partition("; ")[2] for caveat in check_training(sweep)] == advice
