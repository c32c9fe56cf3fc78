"""Orchestration of experiments, from the file to the report. Start with `run_experiment` in `experiment.py`.

validation/  the checks that precede a run
reuse/       whether a stored run counts
cluster/     execution on a Dask cluster (optional)
tuner/       hyperparameter searches, and the choice of the best trial
reporting/   loading of finished runs, and writing of the outputs

This package never prints: progress goes to a `Listener`, and messages go to the "testbed" logger.
"""
