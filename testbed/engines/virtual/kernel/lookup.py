"""Lookup of a usable guest kernel. It needs neither the source nor a compiler."""

import json
import os
from pathlib import Path
from typing import Any

from testbed.engines.virtual.kernel.recipe import (
    FRAGMENT,
    RECIPE_DIR,
    KernelError,
    Recipe,
    Source,
    compute_guest_digest,
    read_patches,
)
from testbed.paths import get_cache_dir

BUNDLED_KERNEL = RECIPE_DIR / "binary" / "linux"
"""The kernel in the Linux x86-64 wheel."""
METADATA_FILE = "build.json"


def find_kernel() -> Path | None:
    """Return the guest kernel, or None if there is none.

    In order of precedence: `TESTBED_KERNEL`, a build from `--source`, the wheel's kernel and the latest cached build.

    Raises:
        KernelError: If `TESTBED_KERNEL` is invalid.
    """
    override = os.environ.get("TESTBED_KERNEL")
    if override:
        if not os.access(override, os.X_OK) or not Path(override).is_file():
            raise KernelError(f"TESTBED_KERNEL: {override} is not an executable file", "correct or unset it")
        return Path(override).resolve()
    cached = next(iter(list_cached_kernels()), None)
    if cached and read_metadata(cached).get("selected"):
        return cached
    return BUNDLED_KERNEL if _is_current(BUNDLED_KERNEL, compute_guest_digest()) else cached


def list_cached_kernels() -> list[Path]:
    """Return the cached kernels that have the current configuration and patches, latest first."""
    digest = compute_guest_digest()
    kernels = [kernel for kernel in get_cache_dir().glob("kernel-*/linux") if _is_current(kernel, digest)]
    return sorted(kernels, key=lambda kernel: read_metadata(kernel)["installed_at"], reverse=True)


def _is_current(kernel: Path, digest: str) -> bool:
    return kernel.is_file() and read_metadata(kernel).get("guest") == digest and not is_outdated(kernel)


def is_outdated(kernel: Path) -> bool:
    """Return whether a kernel's metadata shows that it was built with other patches or another configuration."""
    metadata = read_metadata(kernel)
    if "tarball" not in metadata:  # the kernel of a wheel, or a copy of the executable alone
        return False
    source = Source(metadata.get("source", ""), metadata.get("tarball_sha256", ""), Path(metadata["tarball"]))
    tools = "\n".join(metadata.get("tools", ()))
    return Recipe(source, FRAGMENT.read_text(), read_patches(), tools).compute_key() != metadata.get("key")


def read_metadata(kernel: Path) -> dict[str, Any]:
    """Return the provenance of a kernel, or an empty dict if it is unknown."""
    try:
        return dict(json.loads(kernel.with_name(METADATA_FILE).read_text()))
    except OSError, ValueError:
        return {}


def get_kernel_path(recipe: Recipe) -> Path:
    """Return the cache path of the kernel for a recipe."""
    return get_cache_dir() / f"kernel-{recipe.compute_key()}" / "linux"
