"""Training with any `torch.optim.Optimizer` and its schedulers.

Start with `stepper`, which applies the optimisers to a flat vector. Algorithms hold a `handle`, the only module here
that guests import. `trial` tries an optimiser before any run.
"""
