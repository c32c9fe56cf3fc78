"""Analysis of recorded runs: statistics, text summaries, figures and the HTML report.

This package reads results and run specs, and engines must not import it. Modules used by the progress display must not
import pandas or Matplotlib.
"""
