"""The model of a network, on every engine. Start with `model.py`.

`routes.py` finds the paths, `dynamics.py` the changes over time, and `planner.py` the addresses and ports to build.
"""
