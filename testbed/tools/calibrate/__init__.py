"""Calibration of the sim engine against emulation, using paired runs and probes of the flow model's weak points.

This package defines the runs. `testbed.tools.calibrate.errors` compares their results, and
`testbed.record.annotations.calibration` stores the comparison.
"""
