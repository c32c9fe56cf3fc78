"""Cost model of homomorphic encryption: longer messages, and time to encrypt and decrypt. Values are not changed."""

import math
from dataclasses import dataclass
from fractions import Fraction
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le

from testbed.api.aggregation import AggregationOptions
from testbed.api.datatypes import Seconds, Vector
from testbed.api.node import Node
from testbed.api.options import Options
from testbed.api.server_optimisers import ServerOptimiserOptions


@dataclass(frozen=True, kw_only=True)
class EncryptionOptions(Options):
    """Hyperparameters of the encryption cost model."""

    ciphertext_expansion: Annotated[float, Ge(1), Le(256)] = 1.0
    """Size of an encrypted vector relative to float32 (reconstructed: a cost model of homomorphic encryption)."""
    encryption_time: Annotated[Seconds, Ge(0), Le(1_000_000)] = 0.0
    """Seconds that a worker takes to encrypt one model."""
    decryption_time: Annotated[Seconds, Ge(0), Le(1_000_000)] = 0.0
    """Seconds that a worker takes to decrypt one model."""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.ciphertext_expansion == 1 and not self.encryption_time and not self.decryption_time:
            return
        cause = "cannot be computed on additively homomorphic ciphertexts; remove it or the encryption costs"
        if (aggregator := AggregationOptions.of(self).aggregator) != "mean":
            raise ValueError(f'"aggregator: {aggregator}" {cause}')
        if (options := ServerOptimiserOptions.of(self)).is_adaptive:
            raise ValueError(f'"server_optimiser: {options.server_optimiser}" {cause}')


class Cipher:
    """Applies the size and time costs of encryption. A ciphertext is its plaintext followed by zeros.

    Args:
        node: Node that spends the time.
        hyper: Hyperparameters. `EncryptionOptions` apply if it has them.
    """

    def __init__(self, node: Node, hyper: object) -> None:
        self._node, self._options = node, EncryptionOptions.of(hyper)
        self._expansion = Fraction(self._options.ciphertext_expansion).limit_denominator(1_000_000)

    def pad(self, plaintext: Vector) -> Vector:
        """Extend a vector to the length of its ciphertext, without taking time.

        Args:
            plaintext: Vector to extend.

        Returns:
            The ciphertext.
        """
        padding = math.ceil(len(plaintext) * self._expansion) - len(plaintext)
        return np.pad(plaintext, (0, padding)) if padding else plaintext

    def unpad(self, ciphertext: Vector) -> Vector:
        """Invert `pad`, without taking time.

        Args:
            ciphertext: A ciphertext, or a weighted sum of ciphertexts.

        Returns:
            The plaintext.
        """
        return ciphertext if self._expansion == 1 else ciphertext[: len(ciphertext) // self._expansion].copy()

    async def encrypt(self, plaintext: Vector) -> Vector:
        """Wait for the encryption time, in proportion to the vector's length, and pad the vector.

        Args:
            plaintext: Vector to encrypt.

        Returns:
            The ciphertext.
        """
        await self._spend(self._options.encryption_time, len(plaintext))
        return self.pad(plaintext)

    async def decrypt(self, ciphertext: Vector) -> Vector:
        """Wait for the decryption time, in proportion to the vector's length, and remove the padding.

        Args:
            ciphertext: A ciphertext, or a weighted sum of ciphertexts.

        Returns:
            The plaintext.
        """
        plaintext = self.unpad(ciphertext)
        await self._spend(self._options.decryption_time, len(plaintext))
        return plaintext

    async def _spend(self, seconds_per_model: float, length: int) -> None:
        if seconds_per_model:
            await self._node.sleep(seconds_per_model * length / self._node.tensors[-1].stop)
