"""Computation of gradients and evaluations on behalf of the nodes. Start with `backend.py`, the interface.

`inline.py` serves the simulator, `service.py` the guests, and `realtime.py` the live engine.
`evaluator.py` scores models.
"""
