"""Traces of bandwidth, availability and step times. Start with `bandwidth_trace.py`.

`trace_times.py` infers the unit of the time column, and `../tabular/columns.py` those of the others.
"""
