"""Studies across experiments. Start with `advice.py`, `atlas.py`, `claims.py` or `gallery.py`, one for each command.

pages/  their Markdown pages
"""
