"""Registry of built-in and custom datasets. Only `install_dataset` downloads data."""

from __future__ import annotations

from pathlib import Path

from testbed.spec.user_code import CannotUse, is_user_code
from testbed.workload.datasets.base import Data, DataMissing, Kind, Source
from testbed.workload.datasets.cache import load_facts
from testbed.workload.datasets.char_lm import TINY_SHAKESPEARE, tiny_shakespeare
from testbed.workload.datasets.cifar import CIFAR10, CIFAR100, cifar10, cifar100
from testbed.workload.datasets.custom import get_own, own_content, own_source, refresh_own
from testbed.workload.datasets.digits import digits
from testbed.workload.datasets.idx import fashion_missing, fashion_mnist
from testbed.workload.datasets.least_squares import linear
from testbed.workload.datasets.mnist import MNIST, mnist
from testbed.workload.datasets.shakespeare import SHAKESPEARE, shakespeare

DATASETS: dict[str, Source] = {
    "fashion-mnist": Source(
        Kind.IMAGE, (1, 28, 28), 10, 60_000, fashion_mnist, fashion_missing, rarest=6_000,
        about="clothing images, Xiao et al. 2017",
    ),
    "mnist": Source(
        Kind.IMAGE, (1, 28, 28), 10, 60_000, mnist, MNIST.missing, rarest=5_421,
        about="handwritten digits, LeCun et al. 1998",
    ),
    "digits": Source(Kind.IMAGE, (1, 8, 8), 10, 1_438, digits, rarest=127, about="small handwritten digits, UCI"),
    "cifar10": Source(
        Kind.IMAGE, (3, 32, 32), 10, 50_000, cifar10, CIFAR10.missing, rarest=5_000,
        about="natural images, Krizhevsky 2009",
    ),
    "cifar100": Source(
        Kind.IMAGE, (3, 32, 32), 100, 50_000, cifar100, CIFAR100.missing, rarest=500,
        about="natural images, Krizhevsky 2009",
    ),
    "shakespeare": Source(
        Kind.TEXT, (80,), 74, 43_315, shakespeare, SHAKESPEARE.missing, groups=1_094,
        about="38 plays grouped by speaker, following LEAF 2018",
    ),
    "tiny-shakespeare": Source(
        Kind.TEXT, (64,), 65, 250_948, tiny_shakespeare, TINY_SHAKESPEARE.missing,
        about="one million characters of Shakespeare, Karpathy 2015",
    ),
    "linear": Source(Kind.TABLE, (20,), 0, 10_000, linear, groups=20, about="synthetic least squares"),
}  # fmt: skip

ORIGINS = {item.name: item for item in (MNIST, CIFAR10, CIFAR100, SHAKESPEARE, TINY_SHAKESPEARE)}
"""Installers of the downloadable datasets, by name."""


def source(name: str) -> Source:
    """Return the metadata of a built-in dataset, or of a custom one such as `/path/data.py:load`.

    A custom loader is called unless its dataset is already cached.

    Raises:
        KeyError: If the name is unknown.
        UserCodeError: If a custom loader does not return a valid dataset.
    """
    return own_source(name) if is_user_code(name) else DATASETS[name]


def data_fault(name: str) -> str:
    """Return an error message if a custom dataset is invalid, otherwise an empty string.

    The cache is refreshed first, so every experiment starts from the current data.
    """
    try:
        refresh_own(name)
    except (CannotUse, DataMissing) as error:
        return str(error)
    return ""


def load(name: str) -> Data:
    """Load a dataset.

    Raises:
        DatasetError: If it is not installed.
    """
    return source(name).read()


def content(name: str) -> str:
    """Return the digest of a custom dataset's arrays, or an empty string for a built-in dataset."""
    return own_content(name) if is_user_code(name) else ""


def refresh_dataset(name: str) -> None:
    """Rebuild a custom dataset if any of its input files has changed."""
    if is_user_code(name):
        refresh_own(name)


def get_installed_digest(name: str) -> str:
    """Return the digest recorded when a downloadable dataset was installed, or an empty string."""
    return str((load_facts(name) or {}).get("content", "")) if name in ORIGINS else ""


def get(name: str, path: Path | None = None) -> None:
    """Download a dataset, install it from `path`, or rebuild a custom dataset.

    Raises:
        DatasetError: If the installation fails.
        UserCodeError: If a custom loader does not return a valid dataset.
    """
    if is_user_code(name):
        get_own(name)
    else:
        ORIGINS[name].get(DATASETS[name].samples, path)
