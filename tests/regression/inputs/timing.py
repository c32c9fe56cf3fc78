"""Two backward passes through a large matrix, for a timing-only run."""

import torch

weight = torch.randn(512, 512, requires_grad=True)
for _ in range(2):
    (weight @ weight).sum().backward()
