"""The files beside an experiment's runs, which affect its outputs but repeat no run. Start with `files.py`."""
