"""Memory that was freed is not fetched from the kernel again."""

from __future__ import annotations

import resource

import torch

from testbed.workload.backends.malloc_tuning import keep_freed_memory

BLOCKS, PAGES = 10, 2048
"""Blocks of 8 MB that are in use at a time, and the pages of 4 KiB in each."""


def test_many_large_blocks_cost_their_pages_once() -> None:
    keep_freed_memory()
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    for _ in range(10):
        blocks = [torch.ones(PAGES * 1024) for _ in range(BLOCKS)]
        blocks.clear()
    assert resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before < 3 * BLOCKS * PAGES
