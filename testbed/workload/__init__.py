"""What is trained. Start with `objective.py`, which computes gradients and scores.

datasets/   the samples
partition/  their division among the workers
models/     the networks
backends/   the calls into PyTorch or NumPy
"""
