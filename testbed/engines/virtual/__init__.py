"""Emulation in User-Mode Linux, in virtual time. Start with `engine.py` on the host, or `init.py` in the guest.

kernel/  the guest kernel's patch and build
"""
