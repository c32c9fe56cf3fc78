"""The workload as PyTorch objects, for algorithms that train in their own loop. Start with `modules.py`."""
