"""What a run will cost on this machine, in time and memory. Start with `runtime_estimate.py`."""
