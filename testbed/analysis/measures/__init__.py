"""Statistics of recorded runs. Start with `summary.py`, which ranks the algorithms and decides who wins or ties.

`curves.py` builds the learning curves, and `milestones.py` finds where they reach the target.

inference/  confidence intervals, speedups and significance tests
failures/   outages, stalls and recovery
waiting/    the time that workers spend waiting, and for whom
cost/       step times, energy and prices of a whole job
validity/   evidence that a comparison is unequal or inaccurate
"""
