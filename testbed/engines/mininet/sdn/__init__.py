"""Open vSwitch and OpenFlow controllers, an optional part.

Start with `fabric.py` for the built-in controller, or with `user_fabric.py` for a user's.
"""
