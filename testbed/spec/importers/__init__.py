"""Readers of other people's formats, an optional part.

mininet/    Mininet scripts and topologies
backbones/  matrices of measurements, graphs and topohub
traces/     bandwidth, availability and step times over time
tabular/    the tables that these read, and the inference of their columns and units
"""
