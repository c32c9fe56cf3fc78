"""The keys of the `network` section. Start with `topology.py`."""
