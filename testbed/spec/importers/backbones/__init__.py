"""Networks from matrices of measurements, graphs and topohub. Start with `section.py`."""
