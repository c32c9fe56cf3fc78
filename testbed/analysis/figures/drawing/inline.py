"""A figure that Jupyter displays inline without pyplot or `%matplotlib inline`."""

from io import BytesIO

from matplotlib.figure import Figure


class InlineFigure(Figure):
    """A Matplotlib figure that implements IPython's rich display protocol."""

    def _repr_png_(self) -> bytes:
        png = BytesIO()
        self.savefig(png, format="png", dpi=110, metadata={"Software": None})
        return png.getvalue()
