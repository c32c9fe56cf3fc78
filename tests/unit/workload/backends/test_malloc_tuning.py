"""Tests for malloc tuning."""

from __future__ import annotations

import resource

import torch

from testbed.workload.backends.malloc_tuning import tune_malloc

NUM_BLOCKS, PAGES_PER_BLOCK = 10, 2048
"""Number of live 8 MiB blocks, and of 4 KiB pages per block."""


def test_reallocation_causes_no_new_page_faults() -> None:
    tune_malloc()
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    for _ in range(10):
        blocks = [torch.ones(PAGES_PER_BLOCK * 1024) for _ in range(NUM_BLOCKS)]
        blocks.clear()
    assert resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before < 3 * NUM_BLOCKS * PAGES_PER_BLOCK
