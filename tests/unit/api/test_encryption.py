"""Tests for the sizes of ciphertexts."""

import numpy as np
import pytest

from testbed.api import Cipher, EncryptionOptions


@pytest.mark.parametrize("expansion", [1, 1.001, 1.1, 2.3, 16, 255.99])
def test_padding_is_reversible(expansion):
    cipher = Cipher(None, EncryptionOptions(ciphertext_expansion=expansion))
    for length in range(0, 300, 7):
        plaintext = np.arange(length, dtype=np.float32)
        ciphertext = cipher.pad(plaintext)
        assert -1e-6 < len(ciphertext) - expansion * length < 1
        np.testing.assert_array_equal(cipher.unpad(ciphertext), plaintext)
