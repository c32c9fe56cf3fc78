"""NumPy implementation of LeNet-5. PyTorch's convolutions are slow with so few channels.

Each convolution is a single matrix multiplication whose output is laid out for pooling. The image is split into
overlapping tiles, and the kernel is unrolled once per output pixel of a tile. Although half of the matrix is zero, this
takes a third of PyTorch's time. The batch dimension is last, so all operations run over long contiguous rows.
"""

from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any

import numpy as np
import numpy.typing as npt

from testbed.api import Vector
from testbed.workload.backends.numpy_mlp import Matrix, cross_entropy, init_parameters
from testbed.workload.datasets.base import Array, DatasetInfo

_KERNEL_SIZE = 5
"""Kernel height and width."""
_CHANNELS = (6, 16)
_HIDDEN_SIZES = (120, 84)


def supports_dataset(data: DatasetInfo) -> bool:
    """Return whether this backend supports the dataset: e.g. 28 x 28 and 32 x 32 images, but not 8 x 8."""
    return data.num_classes > 0 and all(side >= 16 and side % 4 == 0 for side in data.shape[1:])


class _PooledConvolution:
    """Fused convolution, 2 x 2 max pooling and ReLU.

    Activations are stored in square blocks, with shape (channels * pixels per block, rows, columns, batch). Each tile
    of adjacent input blocks produces one output block.
    """

    def __init__(self, in_channels: int, out_channels: int, block_size: int, tile_size: int) -> None:
        """Set up the layer for blocks of `block_size` pixels and tiles of `tile_size` blocks per side."""
        self._out_channels, self._tile_size = out_channels, tile_size
        self._conv_size = block_size * tile_size - _KERNEL_SIZE + 1  # per tile, before pooling
        self._pooled_area = (self._conv_size // 2) ** 2
        self._shape = (self._conv_size**2 * out_channels, (tile_size * block_size) ** 2 * in_channels)
        self._indices = self._build_indices(in_channels, block_size)

    def _build_indices(self, in_channels: int, block_size: int) -> npt.NDArray[np.int64]:
        """Return the flat index of each weight in the unrolled matrix, with one row per output pixel."""
        shape = (self._out_channels, in_channels, _KERNEL_SIZE, _KERNEL_SIZE, self._conv_size, self._conv_size)
        out_channel, in_channel, dy, dx, y, x = np.meshgrid(*map(np.arange, shape), indexing="ij")
        row, column = y + dy, x + dx
        block = row // block_size * self._tile_size + column // block_size
        pixel = row % block_size * block_size + column % block_size
        in_index = (block * in_channels + in_channel) * block_size**2 + pixel
        pooled = y // 2 * (self._conv_size // 2) + x // 2
        out_index = ((y % 2 * 2 + x % 2) * self._out_channels + out_channel) * self._pooled_area + pooled
        indices: npt.NDArray[np.int64] = (out_index * self._shape[1] + in_index).reshape(-1, self._conv_size**2)
        return indices.T.copy()

    def forward(self, blocks: Matrix, weight: Matrix, bias: Matrix) -> Matrix:
        self._input_shape = blocks.shape
        self._tiles = self._unfold(blocks)
        self._matrix = np.zeros(self._shape, np.float32)
        self._matrix.ravel()[self._indices] = weight.reshape(1, -1)
        self._conv = (self._matrix @ self._tiles).reshape(4, -1)  # one row per position in the pooling window
        self._upper = np.maximum(self._conv[0], self._conv[1])
        self._lower = np.maximum(self._conv[2], self._conv[3])
        self._output = np.maximum(self._upper, self._lower).reshape(self._out_channels, -1)
        self._output += bias[:, np.newaxis]
        np.maximum(self._output, 0, out=self._output)
        _, height, width, batch_size = blocks.shape
        margin = self._tile_size - 1
        output: Matrix = self._output.reshape(-1, height - margin, width - margin, batch_size)
        return output

    def _unfold(self, blocks: Matrix) -> Matrix:
        size, height, width, batch_size = blocks.shape
        rows, columns = height - self._tile_size + 1, width - self._tile_size + 1
        tiles = np.empty((self._tile_size, self._tile_size, size, rows, columns, batch_size), np.float32)
        for dy, dx in np.ndindex(tiles.shape[:2]):
            tiles[dy, dx] = blocks[:, dy : dy + rows, dx : dx + columns]
        return tiles.reshape(self._shape[1], -1)

    def backward(self, grad_output: Matrix, grad_weight: Matrix, grad_bias: Matrix) -> Matrix:
        """Fill `grad_weight` and `grad_bias`, and return the gradient with respect to the convolution output."""
        grad_output = grad_output.reshape(self._output.shape) * (self._output > 0)
        np.sum(grad_output, axis=1, out=grad_bias)
        grad_output = grad_output.ravel()
        grad_conv = np.empty_like(self._conv)  # the gradient flows to the first maximum in each window
        grad_upper = grad_output * (self._upper >= self._lower)
        grad_lower = grad_output - grad_upper
        np.multiply(grad_upper, self._conv[0] >= self._conv[1], out=grad_conv[0])
        np.subtract(grad_upper, grad_conv[0], out=grad_conv[1])
        np.multiply(grad_lower, self._conv[2] >= self._conv[3], out=grad_conv[2])
        np.subtract(grad_lower, grad_conv[2], out=grad_conv[3])
        grad_conv = grad_conv.reshape(self._shape[0], -1)
        grad_matrix = grad_conv @ self._tiles.T
        np.sum(grad_matrix.ravel()[self._indices], axis=0, out=grad_weight.reshape(-1))
        return np.asarray(grad_conv)

    def backward_input(self, grad_conv: Matrix) -> Matrix:
        """Return the gradient with respect to the input, given the result of `backward`."""
        size, height, width, batch_size = self._input_shape
        rows, columns = height - self._tile_size + 1, width - self._tile_size + 1
        shape = (self._tile_size, self._tile_size, size, rows, columns, batch_size)
        grad_tiles = (self._matrix.T @ grad_conv).reshape(shape)
        grad_input = np.zeros(self._input_shape, np.float32)
        for dy, dx in np.ndindex(grad_tiles.shape[:2]):
            grad_input[:, dy : dy + rows, dx : dx + columns] += grad_tiles[dy, dx]
        return grad_input


class LeNet:
    """`ModelBackend` equivalent to `testbed.workload.models.lenet`."""

    def __init__(self, data: DatasetInfo, seed: int) -> None:
        channels, height, width = data.shape
        self._padded_shape = (channels, height + _KERNEL_SIZE - 1, width + _KERNEL_SIZE - 1)
        fan_ins = (channels * _KERNEL_SIZE**2, _CHANNELS[0] * _KERNEL_SIZE**2)
        widths = (_CHANNELS[1] * (height // 4 - 2) * (width // 4 - 2), *_HIDDEN_SIZES, data.num_classes)
        sizes = [*zip(fan_ins, _CHANNELS, strict=True), *pairwise(widths)]
        self.initial: Vector = init_parameters(sizes, seed)
        self._gradient = np.empty_like(self.initial)
        self._sizes = sizes
        self._convolutions = (_PooledConvolution(channels, _CHANNELS[0], 4, 2), _PooledConvolution(*_CHANNELS, 2, 3))

    def _unflatten(self, vector: Vector) -> list[tuple[Matrix, Matrix]]:
        """Return (weight, bias) views of the vector for each layer, with kernels flattened to rows."""
        layers, start = [], 0
        for in_features, out_features in self._sizes:
            bias_start, stop = start + in_features * out_features, start + (in_features + 1) * out_features
            layers.append((vector[start:bias_start].reshape(out_features, in_features), vector[bias_start:stop]))
            start = stop
        return layers

    def _to_blocks(self, inputs: Array) -> Matrix:
        """Pad the images and split them into 4 x 4 blocks."""
        (channels, height, width), batch_size = self._padded_shape, len(inputs)
        images = np.zeros((channels, height, width, batch_size), np.float32)
        images[:, 2:-2, 2:-2] = inputs.transpose(1, 2, 3, 0)
        blocks = images.reshape(channels, height // 4, 4, width // 4, 4, batch_size).transpose(0, 2, 4, 1, 3, 5)
        return blocks.reshape(channels * 16, height // 4, width // 4, batch_size)

    def _forward(self, model: Vector, inputs: Array) -> list[Matrix]:
        """Return the input of each linear layer, followed by the logits, all batch-last."""
        layers = self._unflatten(model)
        x = self._to_blocks(inputs)
        for convolution, (weight, bias) in zip(self._convolutions, layers, strict=False):
            x = convolution.forward(x, weight, bias)
        activations = [x.reshape(-1, len(inputs))]
        for index, (weight, bias) in enumerate(layers[2:]):
            x = weight @ activations[-1]
            x += bias[:, np.newaxis]
            if index < len(_HIDDEN_SIZES):
                np.maximum(x, 0, out=x)
            activations.append(x)
        return activations

    @np.errstate(over="ignore", invalid="ignore")  # divergence is detected from the loss
    def compute_gradient(self, model: Vector, inputs: Array, labels: Array) -> tuple[Vector, float]:
        *activations, logits = self._forward(model, inputs)
        loss, grad = cross_entropy(np.ascontiguousarray(logits.T), labels)
        grad = np.ascontiguousarray(grad.T)
        grad /= np.float32(len(labels))
        layers, grads = self._unflatten(model), self._unflatten(self._gradient)
        linear_layers = zip(activations[::-1], layers[:1:-1], grads[:1:-1], strict=True)
        for x, (weight, _), (grad_weight, grad_bias) in linear_layers:
            np.dot(grad, x.T, out=grad_weight)
            np.sum(grad, axis=1, out=grad_bias)
            grad = weight.T @ grad
            grad *= x > 0
        conv1, conv2 = self._convolutions
        conv1.backward(conv2.backward_input(conv2.backward(grad, *grads[1])), *grads[0])
        return self._gradient, float(loss.mean())

    @np.errstate(over="ignore", invalid="ignore")
    def evaluate(self, model: Vector, inputs: Array, labels: Array, stats: Sequence[Any] = ()) -> tuple[Array, Array]:
        logits = np.ascontiguousarray(self._forward(model, inputs)[-1].T)
        correct = logits.argmax(axis=1) == labels
        return cross_entropy(logits, labels)[0], correct

    def recalibrate(self, model: Vector, batches: Iterable[tuple[Any, float]]) -> list[Any]:
        """Return an empty list, since the model has no BatchNorm layers."""
        return []
