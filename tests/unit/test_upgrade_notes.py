"""Tests that the changelog explains the latest revision of every component."""

import re

from testbed.record.revisions import REVISIONS
from tests.support.orphans import ROOT


def test_every_revision_is_explained() -> None:
    rows = re.findall(r"`([\w.-]+) \d+ -> (\d+)`", (ROOT / "CHANGELOG.md").read_text())
    latest = {component: int(revision) for component, revision in sorted(rows, key=lambda row: int(row[1]))}
    assert latest == REVISIONS, "give each revision a row in CHANGELOG.md"
