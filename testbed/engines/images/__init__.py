"""Unpacking and caching of container root filesystems, without a container runtime."""
