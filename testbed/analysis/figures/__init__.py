"""Matplotlib figures, one per module. Plot functions return None if the required data was not recorded."""

import logging

# Silence font cache and missing bold face messages. This must run before Matplotlib is imported.
logging.getLogger("matplotlib.font_manager").setLevel(logging.ERROR)
