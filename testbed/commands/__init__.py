"""Subcommands of `testbed`. These modules only parse arguments and print results."""
