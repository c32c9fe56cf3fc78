"""Common layout of publication figures: a separate caption instead of a title, and no text below 7 pt.

Figures have page or column width and are meant to be included without scaling.
"""

import html
from base64 import b64encode
from collections.abc import Sequence
from typing import Any

import numpy as np
from matplotlib import colormaps
from matplotlib.axes import Axes
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.cm import ScalarMappable
from matplotlib.colorbar import Colorbar
from matplotlib.colors import Colormap, LinearSegmentedColormap, Normalize
from matplotlib.figure import Figure, SubFigure
from matplotlib.patches import Patch
from matplotlib.ticker import Formatter
lazy from IPython.display import publish_display_data

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.inline import InlineFigure
from testbed.analysis.figures.drawing.styles import BLACK, GREY, style_axes
from testbed.analysis.measures.waiting.phases import PHASE_LABELS, PHASES
from testbed.analysis.text.caption import format_paper_caption
from testbed.analysis.text.setup import format_setup
from testbed.record.results import Results

PAGE_WIDTH, COLUMN_WIDTH = 7.0, 3.3
"""Figure widths in inches."""
LABEL_SIZE, SMALL_SIZE = 8, 7
"""Font sizes in points."""
CHAR_WIDTH = 0.6
"""Mean character width as a fraction of the font size."""
TITLE_GID, NOTE_GID = "title", "note"
"""Artist IDs of the left and right parts of a panel title."""
OPTIONAL_GID = "optional"
"""Artist ID of a label that is omitted if it collides with other text."""
type FigureLike = Figure | SubFigure
"""Container of panels."""
PHASE_COLOURS = dict(zip(PHASES, ("#004488", "#DDAA33", "#E3E3E3"), strict=True))
"""Blue and yellow from Paul Tol's greyscale-safe high-contrast scheme, and light grey for other waits."""

CMAP: Colormap = LinearSegmentedColormap.from_list("blues", colormaps["Blues"](np.linspace(0.07, 1, 256)))
"""Sequential colour map that is colour-blind-safe and greyscale-safe. White is reserved for missing values."""


class PaperFigure(InlineFigure):
    """Figure with a caption that is stored separately from the image."""

    caption: str = ""
    """Two or three sentences: the finding, what the figure shows, and its key."""
    short_caption: str = ""
    """The caption for a notebook. Empty if the image has a title."""
    source: Results | Comparison | None = None
    """The runs that the figure shows."""

    @property
    def setup(self) -> str:
        """The paragraph on the setup and the caveats of those runs."""
        if self.source is None:
            return ""
        return format_setup(self.source, self.caption)

    def __getstate__(self) -> dict[str, Any]:
        """Leave the runs out of a pickled figure."""
        state: Any = super().__getstate__()
        return {**state, "source": None}

    def _ipython_display_(self) -> None:
        """Display the figure in a notebook, below its short caption."""
        outputs: list[dict[str, str]] = []
        if self.short_caption:
            outputs.append({"text/plain": self.short_caption, "text/html": f"<p>{html.escape(self.short_caption)}</p>"})
        outputs.append({"text/plain": repr(self), "image/png": b64encode(self._repr_png_()).decode()})
        for output in outputs:
            publish_display_data(output)


def create_figure(
    results: Results | Comparison, title: str, height: float, width: float = PAGE_WIDTH, notes: Sequence[str] = ()
) -> PaperFigure:
    """Create a figure with constrained layout. `height` and `width` are in inches.

    The caption consists of `title` and `notes`; see `format_paper_caption`.
    """
    figure = PaperFigure(figsize=(width, height), facecolor="white", layout="constrained")
    FigureCanvasAgg(figure)
    engine: Any = figure.get_layout_engine()
    engine.set(w_pad=0.04, h_pad=0.04)
    figure.caption = format_paper_caption(results, title, notes)
    figure.short_caption = figure.caption
    figure.source = results
    return figure


def set_caption(figure: PaperFigure, finding: str, notes: Sequence[str]) -> None:
    """Replace the caption of a figure, if it depends on what was drawn."""
    assert figure.source is not None
    figure.caption = format_paper_caption(figure.source, finding, notes)
    if figure.short_caption:
        figure.short_caption = figure.caption


def add_panels(fig: FigureLike, count: int, columns: int, **kwargs: Any) -> list[Axes]:
    """Add a grid of `count` axes with outer tick labels only. `kwargs` are passed to `Figure.subplots`."""
    columns = min(count, columns)
    rows = -(-count // columns)
    grid: list[Axes] = list(fig.subplots(rows, columns, squeeze=False, **kwargs).flat)
    for index, axes in enumerate(grid):
        if index >= count:
            axes.remove()
            continue
        style_axes(axes)
        axes.tick_params(labelsize=SMALL_SIZE, labelleft=index % columns == 0, labelbottom=index + columns >= count)
    return grid[:count]


def set_title(axes: Axes, name: str, colour: str = BLACK, note: str = "", note_colour: str = GREY) -> None:
    """Set a panel's title, with an optional smaller `note` on the right."""
    # With an explicit `y`, Matplotlib does not measure all tick labels on every draw.
    axes.set_title(name, loc="left", y=1, fontsize=LABEL_SIZE, color=colour, pad=4, gid=TITLE_GID)
    if note:
        axes.set_title(note, loc="right", y=1, fontsize=SMALL_SIZE, color=note_colour, pad=4, gid=NOTE_GID)


def shorten_node_names(nodes: Sequence[str]) -> list[str]:
    """Strip the host from node names with a unique role, so that "monitor@w1" becomes "monitor"."""
    roles = [node.partition("@")[0] for node in nodes]
    return [role if roles.count(role) == 1 else node for role, node in zip(roles, nodes, strict=True)]


def add_phase_legend(fig: FigureLike, *extra: Any) -> None:
    """Add a legend of the phase colours above the panels."""
    patches = [Patch(color=colour, label=PHASE_LABELS[phase]) for phase, colour in PHASE_COLOURS.items()]
    add_legend(fig, [*patches, *extra])


def add_legend(fig: FigureLike, handles: Sequence[Any], columns: int = 0) -> None:
    """Add a legend above the panels, by default in as few rows as possible. A `PaperFigure` grows to fit them."""
    longest = max(len(str(handle.get_label())) for handle in handles)
    columns = columns or int(72 * fig.figure.get_figwidth() // (SMALL_SIZE * (CHAR_WIDTH * longest + 3.6)))
    rows = -(-len(handles) // max(1, columns))
    if isinstance(fig, PaperFigure):
        fig.set_figheight(fig.get_figheight() + (rows - 1) * 1.5 * SMALL_SIZE / 72)
    fig.legend(
        handles=handles, loc="outside upper center", ncols=-(-len(handles) // rows), frameon=False, fontsize=SMALL_SIZE,
        handlelength=2, handletextpad=0.5, columnspacing=1, labelspacing=0.3, borderpad=0,
    )  # fmt: skip


def add_colour_bar(fig: FigureLike, grid: Sequence[Axes], norm: Normalize, formatter: Formatter) -> Colorbar:
    """Add a colour bar for `CMAP` to the right of the given panels."""
    mappable = ScalarMappable(norm, CMAP)
    bar = fig.colorbar(mappable, ax=list(grid), fraction=0.03, pad=0.02, format=formatter)
    bar.outline.set_visible(False)
    bar.ax.tick_params(labelsize=SMALL_SIZE, colors=GREY, labelcolor=BLACK)
    return bar
