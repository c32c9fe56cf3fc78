"""Data sets by name, and those of the user's own. Nothing is downloaded unless `get` is called."""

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
        about="photographs of clothes, Xiao et al. 2017",
    ),
    "mnist": Source(
        Kind.IMAGE, (1, 28, 28), 10, 60_000, mnist, MNIST.missing, rarest=5_421,
        about="handwritten digits, LeCun et al. 1998",
    ),
    "digits": Source(Kind.IMAGE, (1, 8, 8), 10, 1_438, digits, rarest=127, about="small handwritten digits, UCI"),
    "cifar10": Source(
        Kind.IMAGE, (3, 32, 32), 10, 50_000, cifar10, CIFAR10.missing, rarest=5_000,
        about="photographs, Krizhevsky 2009",
    ),
    "cifar100": Source(
        Kind.IMAGE, (3, 32, 32), 100, 50_000, cifar100, CIFAR100.missing, rarest=500,
        about="photographs, Krizhevsky 2009",
    ),
    "shakespeare": Source(
        Kind.TEXT, (80,), 74, 43_315, shakespeare, SHAKESPEARE.missing, groups=1_094,
        about="what each speaker of 38 plays says, after LEAF 2018",
    ),
    "tiny-shakespeare": Source(
        Kind.TEXT, (64,), 65, 250_948, tiny_shakespeare, TINY_SHAKESPEARE.missing,
        about="a million characters of plays, Karpathy 2015",
    ),
    "linear": Source(
        Kind.TABLE, (20,), 0, 10_000, linear, groups=20, about="least squares whose optimum is known, made up"
    ),
}  # fmt: skip

ORIGINS = {origin.name: origin for origin in (MNIST, CIFAR10, CIFAR100, SHAKESPEARE, TINY_SHAKESPEARE)}
"""Those that `get` can fetch."""


def source(name: str) -> Source:
    """Properties of a data set; KeyError if the name is unknown.

    `name` may also be a function of the user's own, `/path/mine.py:load`, which is called unless its data set is
    already cached; CannotUse if it returns no data set.
    """
    return own_source(name) if is_user_code(name) else DATASETS[name]


def data_fault(name: str) -> str:
    """What is wrong with a function of the user's own that should return a data set; empty if nothing is.

    The cached arrays are refreshed first, so that every experiment starts from the current data.
    """
    try:
        refresh_own(name)
    except (CannotUse, DataMissing) as error:
        return str(error)
    return ""


def load(name: str) -> Data:
    """Load the data set of that name. DataMissing, with the remedy, if it is not installed."""
    return source(name).read()


def content(name: str) -> str:
    """Digest of the arrays of a data set of the user's own; empty for those of the project."""
    return own_content(name) if is_user_code(name) else ""


def refresh_dataset(name: str) -> None:
    """Rebuild a custom dataset if a file that it was read from has changed."""
    if is_user_code(name):
        refresh_own(name)


def get_installed_digest(name: str) -> str:
    """Return the digest recorded when one of `ORIGINS` was installed; empty if there is none."""
    return str((load_facts(name) or {}).get("content", "")) if name in ORIGINS else ""


def get(name: str, place: Path | None = None) -> None:
    """Fetch one of ORIGINS, or read it from a folder or an archive; call a function of the user's own again.

    Raises DataMissing or CannotUse, with the remedy.
    """
    if is_user_code(name):
        get_own(name)
    else:
        ORIGINS[name].get(DATASETS[name].samples, place)
