"""Aliases of `testbed.analysis.text.sweep`."""

from testbed.analysis.text.sweep import standing_in_words  # noqa: F401
