"""Confidence intervals and tests over seeds. Start with `significance.py`.

`Summary.winners` in `../summary.py` decides a tie from their results.
"""
