"""The time limit of the tests."""

TIMEOUT = 900
"""Seconds for a test, a command or a wait for success. It only ends a hang, so it allows for a very busy machine."""
