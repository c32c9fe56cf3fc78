"""`testbed network measure`, which describes real hosts as a network file. Start with `run.py`."""
