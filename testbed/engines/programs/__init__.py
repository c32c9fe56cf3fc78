"""Execution of unmodified distributed programs on the hosts of an emulated network."""
