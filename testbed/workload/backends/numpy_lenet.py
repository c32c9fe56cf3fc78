"""LeNet-5 by formula, without torch, whose convolutions are slow with so few channels.

A convolution and the pooling behind it are one product of matrices. The image is cut into overlapping tiles, and the
kernel is written out once for each pixel that a tile yields. Half of what is multiplied is zero then, and it still
takes a third of the time. Samples lie along the last axis, so that every operation runs over long rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import Any

import numpy as np
import numpy.typing as npt

from testbed.api import Vector
from testbed.workload.backends.numpy_mlp import Matrix, drawn, losses
from testbed.workload.datasets.base import Array, Source

_KERNEL = 5
"""pixels along a side."""
_MAPS = (6, 16)
_UNITS = (120, 84)


def has_formula(data: Source) -> bool:
    """Whether LeNet on these images is computed here: those of 28 x 28 and 32 x 32 are, but not of 8 x 8."""
    return data.classes > 0 and all(side >= 16 and side % 4 == 0 for side in data.shape[1:])


class _PooledConvolution:
    """A convolution, 2 x 2 max pooling and a rectifier.

    Pixels come in square blocks: `values[pixel and channel of the block, row, column, sample]`. A tile of neighbouring
    blocks yields a block of the next layer.
    """

    def __init__(self, channels: int, maps: int, side: int, reach: int) -> None:
        """`side`: of a block, in pixels; `reach`: of a tile, in blocks."""
        self._maps, self._reach = maps, reach
        self._pixels = side * reach - _KERNEL + 1  # along a side of what a tile yields, before pooling
        self._pooled = (self._pixels // 2) ** 2
        self._shape = (self._pixels**2 * maps, (reach * side) ** 2 * channels)
        self._places = self._written_out(channels, side)

    def _written_out(self, channels: int, side: int) -> npt.NDArray[np.int64]:
        """Where each weight stands in the matrix; a row for each pixel that a tile yields."""
        axes = map(np.arange, (self._maps, channels, _KERNEL, _KERNEL, self._pixels, self._pixels))
        leaving, entering, down, right, y, x = np.meshgrid(*axes, indexing="ij")
        row, column = y + down, x + right
        block = row // side * self._reach + column // side
        entry = ((block * channels + entering) * side + row % side) * side + column % side
        pooled = y // 2 * (self._pixels // 2) + x // 2
        result = ((y % 2 * 2 + x % 2) * self._maps + leaving) * self._pooled + pooled
        places: npt.NDArray[np.int64] = (result * self._shape[1] + entry).reshape(-1, self._pixels**2)
        return places.T.copy()

    def forward(self, blocks: Matrix, weight: Matrix, bias: Matrix) -> Matrix:
        self._entered = blocks.shape
        self._tiles = self._cut(blocks)
        self._matrix = np.zeros(self._shape, np.float32)
        self._matrix.ravel()[self._places] = weight.reshape(1, -1)
        self._each = (self._matrix @ self._tiles).reshape(4, -1)  # the four pixels that are pooled
        self._upper = np.maximum(self._each[0], self._each[1])
        self._lower = np.maximum(self._each[2], self._each[3])
        self._left = np.maximum(self._upper, self._lower).reshape(self._maps, -1)
        self._left += bias[:, np.newaxis]
        np.maximum(self._left, 0, out=self._left)
        _, height, width, samples = blocks.shape
        edge = self._reach - 1
        left: Matrix = self._left.reshape(self._maps * self._pooled, height - edge, width - edge, samples)
        return left

    def _cut(self, blocks: Matrix) -> Matrix:
        size, height, width, samples = blocks.shape
        rows, columns = height - self._reach + 1, width - self._reach + 1
        tiles = np.empty((self._reach, self._reach, size, rows, columns, samples), np.float32)
        for down, right in np.ndindex(tiles.shape[:2]):
            tiles[down, right] = blocks[:, down : down + rows, right : right + columns]
        return tiles.reshape(self._shape[1], -1)

    def backward(self, change: Matrix, weight: Matrix, bias: Matrix) -> Matrix:
        """Write the gradients into `weight` and `bias`; return the change of what the product has left."""
        change = change.reshape(self._left.shape) * (self._left > 0)
        np.sum(change, axis=1, out=bias)
        change = change.ravel()
        each = np.empty_like(self._each)  # a change goes to the largest of the four pixels, or the first of these
        upper = change * (self._upper >= self._lower)
        lower = change - upper
        np.multiply(upper, self._each[0] >= self._each[1], out=each[0])
        np.subtract(upper, each[0], out=each[1])
        np.multiply(lower, self._each[2] >= self._each[3], out=each[2])
        np.subtract(lower, each[2], out=each[3])
        each = each.reshape(self._shape[0], -1)
        product = each @ self._tiles.T
        np.sum(product.ravel()[self._places], axis=0, out=weight.reshape(-1))
        return each

    def entering(self, each: Matrix) -> Matrix:
        """The change of what entered, from what `backward` returned."""
        size, height, width, samples = self._entered
        rows, columns = height - self._reach + 1, width - self._reach + 1
        tiles = (self._matrix.T @ each).reshape(self._reach, self._reach, size, rows, columns, samples)
        blocks = np.zeros(self._entered, np.float32)
        for down, right in np.ndindex(tiles.shape[:2]):
            blocks[:, down : down + rows, right : right + columns] += tiles[down, right]
        return blocks


class LeNet:
    """`testbed.workload.backends.base.Net` of two convolutions and three linear layers, as `testbed.workload.models.lenet`."""

    def __init__(self, data: Source, seed: int) -> None:
        channels, height, width = data.shape
        self._padded = (channels, height + _KERNEL - 1, width + _KERNEL - 1)
        areas = (channels * _KERNEL**2, _MAPS[0] * _KERNEL**2)
        widths = (_MAPS[1] * (height // 4 - 2) * (width // 4 - 2), *_UNITS, data.classes)
        sizes = [*zip(areas, _MAPS, strict=True), *pairwise(widths)]
        self.initial: Vector = drawn(sizes, seed)
        self._gradient = np.empty_like(self.initial)
        self._sizes = sizes
        self._convolutions = (_PooledConvolution(channels, _MAPS[0], 4, 2), _PooledConvolution(*_MAPS, 2, 3))

    def _layers(self, vector: Vector) -> list[tuple[Matrix, Matrix]]:
        """The weights and the bias of each layer, as views of the vector; a kernel is one row."""
        found, start = [], 0
        for entering, leaving in self._sizes:
            middle, stop = start + entering * leaving, start + (entering + 1) * leaving
            found.append((vector[start:middle].reshape(leaving, entering), vector[middle:stop]))
            start = stop
        return found

    def _blocks(self, inputs: Array) -> Matrix:
        """Pad the images, and cut them into blocks of 4 x 4."""
        (channels, height, width), samples = self._padded, len(inputs)
        images = np.zeros((channels, height, width, samples), np.float32)
        images[:, 2:-2, 2:-2] = inputs.transpose(1, 2, 3, 0)
        blocks = images.reshape(channels, height // 4, 4, width // 4, 4, samples).transpose(0, 2, 4, 1, 3, 5)
        return blocks.reshape(channels * 16, height // 4, width // 4, samples)

    def _forward(self, model: Vector, inputs: Array) -> list[Matrix]:
        """What enters each linear layer, and what leaves the last one; a column for each sample."""
        layers = self._layers(model)
        values = self._blocks(inputs)
        for convolution, (weight, bias) in zip(self._convolutions, layers, strict=False):
            values = convolution.forward(values, weight, bias)
        passed = [values.reshape(-1, len(inputs))]
        for number, (weight, bias) in enumerate(layers[2:]):
            values = weight @ passed[-1]
            values += bias[:, np.newaxis]
            if number < len(_UNITS):
                np.maximum(values, 0, out=values)
            passed.append(values)
        return passed

    @np.errstate(over="ignore", invalid="ignore")  # the loss tells of values that are not finite
    def gradient(self, model: Vector, inputs: Array, labels: Array) -> tuple[Vector, float]:
        *entered, scores = self._forward(model, inputs)
        each, change = losses(np.ascontiguousarray(scores.T), labels)
        change = np.ascontiguousarray(change.T)
        change /= np.float32(len(labels))
        layers, slopes = self._layers(model), self._layers(self._gradient)
        for values, (weight, _), (slope, bias) in zip(entered[::-1], layers[:1:-1], slopes[:1:-1], strict=True):
            np.dot(change, values.T, out=slope)
            np.sum(change, axis=1, out=bias)
            change = weight.T @ change
            change *= values > 0
        first, second = self._convolutions
        first.backward(second.entering(second.backward(change, *slopes[1])), *slopes[0])
        return self._gradient, float(each.mean())

    @np.errstate(over="ignore", invalid="ignore")
    def scores(
        self, model: Vector, inputs: Array, labels: Array, statistics: Sequence[Any] = ()
    ) -> tuple[Array, Array]:
        scores = np.ascontiguousarray(self._forward(model, inputs)[-1].T)
        hits = scores.argmax(axis=1) == labels
        return losses(scores, labels)[0], hits

    def recalibrate(self, model: Vector, batches: Iterable[Array]) -> list[Any]:
        """Nothing: no layer has statistics."""
        return []
