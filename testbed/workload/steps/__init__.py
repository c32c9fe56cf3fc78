"""From a user's batch to a loss. Start with `step.py`, which defines how a module is called and scored.

`inferred_step.py` serves a plain module, `user_step.py` a function, and `lightning.py` a Lightning module.
"""
