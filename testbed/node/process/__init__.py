"""The process of an emulated node. Start with `participant.py`."""
