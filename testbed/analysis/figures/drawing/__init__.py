"""Styles, fonts, labels and layout. A figure starts with `screen_layout.py` or `paper_layout.py`."""
