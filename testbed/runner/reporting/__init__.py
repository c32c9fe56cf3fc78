"""Loading of finished runs, and writing of the outputs. Start with `compare` in `stored_runs.py`."""
