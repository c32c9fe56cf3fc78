"""Tests for malloc tuning."""

import resource
import subprocess
import sys

import pytest
import torch

from testbed.system.malloc_tuning import tune_malloc
from tests.support.timeout import TIMEOUT

NUM_BLOCKS, PAGES_PER_BLOCK = 10, 2048
"""Number of live 8 MiB blocks, and of 4 KiB pages per block."""


def test_reallocation_causes_no_new_page_faults() -> None:
    tune_malloc()
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    for _ in range(10):
        blocks = [torch.ones(PAGES_PER_BLOCK * 1024) for _ in range(NUM_BLOCKS)]
        blocks.clear()
    assert resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before < 3 * NUM_BLOCKS * PAGES_PER_BLOCK


@pytest.mark.slow
def test_freed_copy_of_a_large_model_stays_in_memory() -> None:
    """The child has no free blocks from other tests, and its model has 45 MB."""
    code = """
from pathlib import Path
from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.datasets.registry import get_dataset_info

model = TorchBackend("resnet18", get_dataset_info("cifar10"), 0).initial
copies = [model.copy() for _ in range(6)]
print(Path("/proc/self/statm").read_text().split()[1])
copies.clear()
print(Path("/proc/self/statm").read_text().split()[1])
"""
    before, after = map(int, subprocess.check_output([sys.executable, "-c", code], timeout=TIMEOUT).split())
    assert (before - after) * resource.getpagesize() < 20e6
