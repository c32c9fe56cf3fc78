"""How user code is referenced and loaded, and which files belong to it. Start with `loader.py`."""
