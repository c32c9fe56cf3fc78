"""Confidence intervals and tests over seeds. Start with `significance.py`.

`Summary.fastest` in `../summary.py` decides a tie from their results.
"""
