"""Aliases of `testbed.analysis.text.sweep`."""

from testbed.analysis.text.sweep import first_in_words, lead_in_words  # noqa: F401
