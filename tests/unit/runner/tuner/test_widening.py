"""The widening of the default learning rates, with an algorithm whose time to target follows from its rate."""

import json
import shutil

import pandas as pd
import pytest

from tests.support.edited_project import Project

pytestmark = pytest.mark.slow
ALGORITHM = """
import math
from dataclasses import dataclass

from testbed.api import Algorithm


class Peaked(Algorithm):
    @dataclass(frozen=True)
    class Hyper:
        best: float = 0.1

    async def worker(self, node):
        model = node.initial_model()
        for _ in range(60):
            model -= 0.3 * (await node.gradient(model)).vector
        await node.sleep(1 + abs(math.log10(node.lr / self.hyper.best)))
        node.snapshot(model, 1)
"""


def make_project(directory, best, **tune):
    """The default rates are 0.01 to 1. Seven trials have 0.1, 0.0316, 0.316, 0.0562, 0.562, 0.178 and 0.0178."""
    (directory / "peaked.py").write_text(ALGORITHM)
    entries = [{"use": "./peaked.py", "label": label, "best": rate} for label, rate in (("a", best), ("b", 0.1))]
    return Project(
        directory,
        network={"preset": "star", "workers": 1, "links": {"bandwidth": "10 Mbit/s", "rtt": "20 ms"}},
        workload={"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.1},
        compute={"step": "1 ms"},
        algorithms=[entry | {"sgd_momentum": 0} for entry in entries],
        horizon={"time": "10 s", "evaluate_every": "0.05 s", "target": "60%"},
        tune={"trials": 7, **tune},
    )


def read_trials(project):
    trials = pd.read_csv(project.root / "trials.csv")
    return trials.assign(lr=[json.loads(text)["lr"] for text in trials["settings"]])


@pytest.mark.parametrize(
    ("best", "tune", "count", "winner", "warns"),
    [
        (0.1, {}, 7, 0.1, False),
        (4, {}, 10, 3.83, False),  # 0.562 * (10 / 0.562) ** (2 / 3)
        (0.0025, {}, 10, 0.00261, False),
        (4, {"lr": {"min": 0.01, "max": 1}}, 7, 0.562, True),
    ],
)
def test_only_the_default_range_is_widened(best, tune, count, winner, warns, tmp_path):
    assert_search(make_project(tmp_path, best, **tune), count, winner, warns)


def assert_search(project, count, winner, warns):
    summary = project.run().analysis.summary
    trials = read_trials(project)
    assert trials["algorithm"].value_counts().to_dict() == {"a": count, "b": count}
    assert list(trials["lr"][trials["selected"]]) == [winner, 0.1]
    assert trials["lr"][trials["algorithm"] == "b"].between(0.01, 1).all()
    assert any(caveat.kind == "search edge" for caveat in summary.caveats) == warns


def test_small_search_widens_beyond_its_highest_trial(tmp_path):
    """Four trials end at 0.316, a quarter of the range below its bound."""
    project = make_project(tmp_path, 4, trials=4)
    project.run()
    trials = read_trials(project)
    assert trials["algorithm"].value_counts().nunique() == 1
    assert 1 < trials["lr"][trials["selected"]].iloc[0] < 16


def test_range_is_widened_at_most_twice_also_in_resumed_and_partial_searches(tmp_path):
    project = make_project(tmp_path, 1e4)
    assert_search(project, count=13, winner=100, warns=True)
    whole = read_trials(project)
    for directory in whole["directory"].iloc[[3, 8, 11, 25]]:
        shutil.rmtree(project.root.parent / directory)
    project.run()
    pd.testing.assert_frame_equal(read_trials(project), whole)
    project.run(only=["b"])
    assert len(read_trials(project)) == len(whole)
