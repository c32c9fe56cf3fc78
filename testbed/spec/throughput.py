"""Compression throughput settings of a run."""

from dataclasses import dataclass, fields


@dataclass(frozen=True)
class Compression:
    """Encoding and decoding throughput of each method in uncompressed bit/s; None means instantaneous."""

    quantisation: float | None = None
    top_k: float | None = None
    low_rank: float | None = None
    dct: float | None = None


COMPRESSION_METHODS = tuple(field.name for field in fields(Compression))


def format_throughput(rate: float) -> str:
    """Format a rate given in bit/s as bytes per second with three significant digits, such as "1.5 GB/s"."""
    size = float(f"{rate / 8:.3g}")
    return f"{size / 1e9:g} GB/s" if size >= 1e9 else f"{size / 1e6:g} MB/s"
