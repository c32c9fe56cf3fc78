"""What a node offers an algorithm with `uses_torch`. Start with `training.py`."""
