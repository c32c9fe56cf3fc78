"""Tests for the index of the bundled experiments."""

import re

from testbed.paths import EXPERIMENTS


def list_indexed_files():
    rows = re.findall(r"^\| (`[^|]+) \|", (EXPERIMENTS / "README.md").read_text(), re.MULTILINE)
    return [EXPERIMENTS / name for row in rows for name in re.findall(r"`(.+?)`", row)]


def test_every_file_is_listed_once():
    assert sorted(list_indexed_files()) == sorted(EXPERIMENTS.rglob("*.yaml"))
