"""Encoding of figures as PNG."""

from io import BytesIO

from matplotlib.figure import Figure


def render_png(figure: Figure, dpi: int) -> bytes:
    """Draw a figure, and return a PNG file whose only metadata is the resolution."""
    file = BytesIO()
    figure.savefig(file, format="png", dpi=dpi, metadata={"Software": None}, pil_kwargs={"compress_level": 3})
    return file.getvalue()
