"""Tables of training data, from files to arrays. Start with `table.py`."""
