"""From an experiment file to its runs. Start with `sweep.py`.

`document.py` reads each configuration, `experiment.py` is its schema, and `expand.py` creates the run specs.
"""
