"""Tests that the changelog explains every revision that an upgrade from a recent release brings."""

import re
from collections import Counter

from testbed.record.revisions import REVISION_LOG
from tests.support.orphans import ROOT

NUM_OLDER_REVISIONS = 53
"""Length of `REVISION_LOG` in 0.2.1642, from which CHANGELOG.md lists every revision."""


def test_every_recent_revision_is_explained() -> None:
    counts: Counter[str] = Counter()
    changes = []
    for component, _ in REVISION_LOG:
        counts[component] += 1
        changes.append(f"{component} {counts[component]} -> {counts[component] + 1}")
    text = (ROOT / "CHANGELOG.md").read_text()
    explained = re.findall(r"\| `([\w.-]+ \d+ -> \d+)` \|", text)
    assert set(explained) == set(changes[NUM_OLDER_REVISIONS:]), "give each revision a row in CHANGELOG.md"
