"""Gradients and predictions from PyTorch or NumPy. Start with `base.py`; `pytorch.py` adapts a module."""
