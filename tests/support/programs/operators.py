"""Prints the seconds that the forward and backward pass of several layers take."""

import time

import torch
from torch import nn
from torch.nn.functional import scaled_dot_product_attention

linear = nn.Linear(4, 5)
CASES = {
    "linear": (linear, (3, 4)),
    "convolution": (nn.Conv2d(2, 4, 3, groups=2), (1, 2, 5, 5)),
    "transposed": (nn.ConvTranspose1d(2, 3, 2), (1, 2, 4)),
    "attention": (lambda x: scaled_dot_product_attention(x, x, x), (1, 2, 3, 4)),
    "compiled": (torch.compile(linear, backend="aot_eager"), (3, 4)),
}
for name, (layer, shape) in CASES.items():
    start = time.monotonic()
    layer(torch.ones(shape, requires_grad=True)).sum().backward()
    print(name, time.monotonic() - start)
start = time.monotonic()
with torch.inference_mode():
    linear(torch.ones(3, 4))
print("inference", time.monotonic() - start)
