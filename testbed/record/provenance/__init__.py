"""What produced a run: its code, data, libraries and machine. Start reading at `collect.py`."""
