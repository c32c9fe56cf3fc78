"""Hyperparameter searches. Start with `search.py`, which runs the stages of a search and finds its winner.

`tuning_trials.py` scores and ranks the trials, and `tuning.py` applies the winners to the experiment.
"""
