"""Recognition of the files of a timing-only run from which a real run could resume."""

import os
import re
from pathlib import Path

REAL_ATTRIBUTE = "trusted.testbed.real"
"""Extended attribute with the size of a file that `torch.save` wrote without placeholders."""
WEIGHT_SUFFIXES = (".ckpt", ".distcp", ".gguf", ".onnx", ".pt", ".pt2", ".pth", ".safetensors")
ARRAY_SUFFIXES = (".bin", ".h5", ".hdf5", ".joblib", ".msgpack", ".npy", ".npz", ".pickle", ".pkl")
ARCHIVE_SUFFIXES = (".bz2", ".gz", ".tar", ".xz", ".zip", ".zst")
SIGNATURES = (b"/data.pkl", b"_rebuild_tensor", b'"data_offsets"')
"""Text near the start of PyTorch's archives, pickled tensors and safetensors."""
HEADER_BYTES = 1 << 20
STEP_DIR = re.compile(r"((checkpoint|ckpt|epoch|global|iter|iteration|step)[-_=]?)+\d+|.*\.ckpt", re.IGNORECASE)
"""Name of the directory of one checkpoint. Trainers resume from the one with the highest number."""
INDEX_FILE = re.compile(r"\.metadata|latest|(latest|last)_checkpoint.*|.*\.index\.json|.*\.onnx[._]data")
"""Name of a file that points to the weights next to it, or is part of them."""


def holds_placeholders(file: Path, has_arrays: bool) -> bool:
    """Return whether a regular file may contain placeholder weights.

    `has_arrays` is whether the programs converted a large placeholder to an array, which could be in any format.
    """
    if file.suffix in (".pyc", ".so"):  # code may mention the signatures
        return False
    if _is_marked_real(file) and not has_arrays:
        return False
    suffix = Path(file.stem).suffix if file.suffix in ARCHIVE_SUFFIXES else file.suffix
    if suffix in WEIGHT_SUFFIXES or (has_arrays and suffix in ARRAY_SUFFIXES):
        return True
    with file.open("rb") as stream:
        header = stream.read(HEADER_BYTES)
    if b"\0" not in header:  # text, such as a log
        return False
    if has_arrays and bytes(1 << 16) in header:  # skipped tensors read as zeros
        return True
    return any(signature in header for signature in SIGNATURES)


def _is_marked_real(file: Path) -> bool:
    try:
        return os.getxattr(file, REAL_ATTRIBUTE) == str(file.stat().st_size).encode()
    except OSError:
        return False
