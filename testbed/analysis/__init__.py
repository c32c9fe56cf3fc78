"""Analysis of recorded runs. Start with `comparison.py`, which every output formats.

measures/    statistics: times to target, the ranking and its ties, stalls and costs
checks/      warnings about a result
bottleneck/  what limits each algorithm
text/        sentences, such as the headline
figures/     Matplotlib figures
report/      the HTML report

This package reads results and run specs, and engines must not import it. Modules used by the progress display must not
import pandas or Matplotlib.
"""
