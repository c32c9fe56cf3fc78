"""A Mininet network and its traffic shaping. Start with `build.py`, and then `shaping.py`.

sdn/  Open vSwitch and OpenFlow controllers (optional)
"""
