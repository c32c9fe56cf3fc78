"""What is trained. Start with `objective.py`, which computes gradients and scores.

datasets/     the samples
partition/    their division among the workers
models/       the networks
steps/        from a user's batch to a loss
backends/     the calls into PyTorch or NumPy
gpu/          vectors that stay on a GPU
torch_optim/  PyTorch's optimisers and schedulers
"""
