"""Subcommands of `testbed`, one per module. Start with `run.py`.

These modules only parse arguments and print results. `../cli.py` lists them.

templates/  the files that `testbed new` writes
"""
