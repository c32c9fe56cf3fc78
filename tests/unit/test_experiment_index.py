"""Tests for the index of the bundled experiments."""

import re

from testbed.paths import EXPERIMENTS


def test_index_lists_every_file_once():
    rows = re.findall(r"^\| (`[^|]+) \|", (EXPERIMENTS / "README.md").read_text(), re.MULTILINE)
    listed = [name for row in rows for name in re.findall(r"`(.+?)`", row)]
    assert sorted(listed) == sorted(str(path.relative_to(EXPERIMENTS)) for path in EXPERIMENTS.rglob("*.yaml"))


def test_superseded_files_name_their_replacement():
    section = (EXPERIMENTS / "README.md").read_text().partition("## Superseded")[2]
    expected = {
        name: replacement
        for names, replacement in re.findall(r"^\| (`[^|]+) \| `(.+)` \|", section, re.MULTILINE)
        for name in re.findall(r"`(.+?)`", names)
    }
    marked = {
        str(path.relative_to(EXPERIMENTS)): match[1]
        for path in EXPERIMENTS.rglob("*.yaml")
        if (match := re.search(r"^# Superseded by \.\./(\S+):", path.read_text(), re.MULTILINE))
    }
    assert marked == expected != {}
