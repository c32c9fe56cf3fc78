"""YAML, the units written in it, and error messages with locations. Start with `section.py`."""
