"""The comparison of the default experiment's runs with their published summary."""

from collections.abc import Collection
from pathlib import Path

import pytest

from docs.generators.published import read_publication
from docs.generators.trajectories import describe_software, hash_trajectories
from testbed.analysis.comparison import summarise
from testbed.paths import PROJECT
from testbed.record import load
from testbed.record.run_dir import RunDir

SUMMARY = "results/published/default.json"
REPUBLISH = """If the change is intended, add a revision (docs/revisions.md) and republish:
    rm -rf results/default
    .venv/bin/python docs/generate_results.py rerun default
    make update-notebook
Then update docs/default-experiment/report.png, and the figures that the manual's text quotes."""


def assert_matches_publication(directory: Path, seeds: Collection[int]) -> None:
    """Assert that an experiment has exactly the published runs of some seeds, and their times to target.

    If the runs differ and so does the software that computed them, skip the test. That still fails `.ci/run`.
    """
    publication = read_publication(PROJECT / SUMMARY)
    suffixes = tuple(f"/seed={seed}" for seed in seeds)
    expected = {name: tables for name, tables in publication.trajectories.items() if name.endswith(suffixes)}
    results = load(directory)
    runs = list(results.specs.values())
    actual = hash_trajectories(runs, directory.parent)
    assert actual.keys() == expected.keys(), f"{SUMMARY} has other runs. {REPUBLISH}"

    differences = []
    for name, tables in expected.items():
        if changed := [table for table, digest in tables.items() if actual[name].get(table) != digest]:
            differences.append(f"{name} ({', '.join(changed)})")
    if differences:
        problem = f"These runs differ from {SUMMARY}: {'; '.join(differences)}."
        software = describe_software(RunDir.for_run(directory.parent, runs[0]))
        if software != publication.software:
            pytest.skip(f"{problem}\nIt used {publication.software}.\nThey used {software}.\n{REPUBLISH}")
        pytest.fail(f"{problem}\n{REPUBLISH}", pytrace=False)

    ((_, summary),) = publication.sweep.configs
    measured = summarise(results)
    assert not {"tcp stall", "head start", "analysis"} & {caveat.kind for caveat in measured.caveats}
    times = {row.algorithm: row.times for row in measured.algorithms}
    for row in summary.algorithms:
        published = {seed: time for seed, time in row.times.items() if seed in seeds}
        problem = f"The runs of {row.algorithm} are as published, but not their times to target."
        assert times[row.algorithm] == pytest.approx(published), f"{problem}\n{REPUBLISH}"
