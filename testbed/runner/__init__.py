"""Orchestration of experiments, from the file to the report. The entry point is `experiment.run_experiment`.

This package never prints: progress goes to a `Listener`, and messages go to the "testbed" logger.
"""
