"""Networks from Mininet scripts. Start with `section.py`.

`topo.py` runs a script and reads its topology, and `layout.py` turns that into sites and links.
"""
