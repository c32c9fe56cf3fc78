"""The order of warnings, and when the error of the simulator becomes one."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

import testbed
from testbed.analysis.checks.summaries import merge_similar
from testbed.analysis.comparison import Comparison
from testbed.analysis.text.failures import INCIDENT_KINDS
from testbed.record import load
from testbed.record.caveat import Caveat, limit_problems
from testbed.record.caveat_kinds import KINDS
from tests.support.result_factory import FakeRun


def test_every_kind_is_in_the_table():
    used = set(INCIDENT_KINDS)
    for file in Path(testbed.__file__).parent.rglob("*.py"):
        used.update(re.findall(r'\bCaveat\(\s*"([\w -]+)",', file.read_text()))
    assert "weighting" in used and used <= KINDS.keys()


def test_only_warnings_of_algorithms_are_omitted():
    kinds = ["algorithm", "unused", "queue", "weighting", "untuned", "algorithm"]
    caveats = [Caveat(kind, "warning", kind) for kind in kinds] + [Caveat("algorithm", "error", "wrong")]
    shown, num_omitted = limit_problems(caveats, 3)
    assert [caveat.text for caveat in shown] == ["wrong", "weighting", "untuned", "queue", "unused"]
    assert num_omitted == 2


def test_note_of_one_configuration_does_not_hide_the_warning_of_another():
    note = Caveat("privacy", "note", "epsilon is 1", ("a",))
    warning = Caveat("privacy", "warning", "epsilon is 50", ("a",))
    merged = merge_similar([({"noise": "9"}, [note]), ({"noise": "1"}, [warning])])
    assert replace(warning, text="With noise=1: epsilon is 50") in merged


def test_only_the_part_of_a_warning_that_other_configurations_lack_has_a_scope():
    note = Caveat("simulation", "note", "Times are rough")
    warning = Caveat("simulation", "warning", "Times are rough. The winner may change")
    configs = [({"rate": "1"}, [note]), ({"rate": "2"}, [warning])]
    assert merge_similar(configs) == [replace(warning, text="Times are rough. With rate=2: The winner may change")]
    assert merge_similar([*configs, ({"rate": "3"}, [])]) == [replace(warning, text=f"With rate=2: {warning.text}")]


@pytest.mark.parametrize(
    ("model", "times", "severity"),
    [
        ("packet", {"fedavg": 20, "ssgd": 31}, "warning"),  # 20 x 1.22 / 0.78 = 31.3
        ("packet", {"fedavg": 20, "ssgd": 32, "asgd": 33}, "note"),
        ("packet", {"fedavg": 20, "local": 21}, "note"),
        ("packet", {"fedavg": 20, "ssgd": None}, "note"),
        ("packet", {"fedavg": 110, "ssgd": None}, "warning"),  # the horizon is 120 s
        ("packet", {"fedavg": None, "ssgd": None}, "note"),
        ("flow", {"fedavg": 20, "ssgd": 46}, "warning"),  # 20 x 1.4 / 0.6 = 46.7
        ("flow", {"fedavg": 20, "ssgd": 47}, "note"),
    ],
)
def test_error_is_a_warning_if_it_could_change_the_winner(tmp_path, model, times, severity):
    for label, time in times.items():
        curve = [(float(time), 0.9)] if time else [(120.0, 0.5)]
        FakeRun(label, 1, curve).write(tmp_path)
    results = load(tmp_path / "demo")
    specs = {key: replace(run, engine="sim", sim=replace(run.sim, model=model)) for key, run in results.specs.items()}
    caveats = Comparison(replace(results, specs=specs)).caveats
    assert [caveat.severity for caveat in caveats if caveat.kind == "simulation"] == [severity]
