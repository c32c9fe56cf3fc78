"""The description of a run. Start with `RunSpec` in `run.py`.

loader/     from an experiment file to its runs
sections/   the keys of an experiment file
network/    the keys of its `network` section
parsing/    YAML, the units written in it, and error messages
importers/  readers of traces, measurements and Mininet scripts (optional)
"""
