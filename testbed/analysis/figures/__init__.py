"""Matplotlib figures, one per module. Start with `comparison.py`, the main figure.

drawing/  helpers that draw no figure of their own
sweeps/   figures of a matrix of configurations
paper/    figures that only `report --paper` and the Python interface draw (optional)

Plot functions return None if the required data was not recorded.
"""

import logging

# Silence font cache and missing bold face messages. This must run before Matplotlib is imported.
logging.getLogger("matplotlib.font_manager").setLevel(logging.ERROR)
