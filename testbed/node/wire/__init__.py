"""Frames, and their transport over TCP. Start with `wire_format.py`.

`tcp_transport.py` connects the nodes, and `striping.py` divides a frame among parallel connections.
"""
