"""The simulator. Start with `simulate.py`, which executes one run.

packet/  the packet model of TCP
tcp/     the flow model's approximation of TCP, for `flow_network.py`
"""
