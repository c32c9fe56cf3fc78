"""Timing-only execution of PyTorch programs, which never computes or stores their large tensors.

Large tensors are ordinary CPU tensors whose pages are never touched, so DDP's reducer and FSDP's storage resizing work
as they are. Start with `operators.py`, which skips their operators. `collectives` and `transport` send padding in their
place, `values` tracks what was derived from them, and `log` records the steps and transfers.
"""
