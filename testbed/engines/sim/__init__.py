"""The simulator. Start with `simulate.py`, which executes one run.

packet/   the packet model of the network and of TCP
flow/     the flow model, for BBR and large payloads
startup/  the fork server
"""
