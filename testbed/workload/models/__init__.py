"""The built-in models, and the loading of custom ones. Start with `registry.py`."""
