"""Tests for the digests of runs."""

from docs.generators.trajectories import hash_trajectories
from tests.support.result_factory import FakeRun, make_run_spec


def test_a_nanosecond_or_a_score_moves_only_the_digest_of_its_table(tmp_path):
    variants = {"first": (0.9, 20.0), "again": (0.9, 20.0), "later": (0.9, 20.000000001), "better": (0.9001, 20.0)}
    digests = {}
    for name, (accuracy, sent) in variants.items():
        FakeRun("ssgd", 1, [(24.0, accuracy)], [(sent, 10)]).write(tmp_path / name)
        digests[name] = hash_trajectories([make_run_spec("ssgd", 1)], tmp_path / name)["ssgd/seed=1"]

    first = digests.pop("first")
    moved = {name: [table for table in first if tables[table] != first[table]] for name, tables in digests.items()}
    assert moved == {"again": [], "later": ["messages"], "better": ["metrics"]}
