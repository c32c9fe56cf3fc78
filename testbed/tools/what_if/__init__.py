"""`testbed what-if`, which finds the change that speeds up each algorithm most. Start with `profiler.py`."""
