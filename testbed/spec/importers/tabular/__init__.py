"""Tables of measurements in CSV, JSON and the output of iperf and ping. Start with `columns.py`.

`columns.py` also guesses a unit that a heading omits, with the evidence from `rate_units.py` for bandwidths.
"""
