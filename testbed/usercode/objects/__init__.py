"""The objects of a notebook or script, such as tensors, datasets and modules, on their way to other processes.

An exported source file holds the digest of its objects. Their pickle is in the cache, and is no part of the manifest.
"""
