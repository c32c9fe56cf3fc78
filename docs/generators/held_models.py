"""The learning curves of the averaged and the own models, side by side."""

from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.ticker import PercentFormatter

from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.styles import GREY, Style, get_styles
from testbed.analysis.measures.curves import compute_mean_curve, compute_scores
from testbed.record.results import Results
from testbed.spec.horizon import AVERAGE, WORKERS

TITLES = {AVERAGE: "Averaged model", WORKERS: "Own model"}
ACCURACY_RANGE = (0.6, 0.88)


def plot_held_models(results: Results) -> Figure:
    """Plot each algorithm's median accuracy and its range over the seeds, in one panel for each score."""
    styles = get_styles(results)
    figure = Figure(figsize=(paper.PAGE_WIDTH, 3.0), layout="constrained")
    panels = paper.add_panels(figure, len(TITLES), len(TITLES), sharey=True)
    for axes, (score, title) in zip(panels, TITLES.items(), strict=True):
        paper.set_title(axes, title)
        _draw_panel(axes, results, score, styles)
    panels[0].set_ylabel("Test accuracy", size=paper.LABEL_SIZE)
    handles = []
    for style in styles.values():
        handles += panels[0].plot([], [], color=style.colour, linestyle=style.dash, label=style.name)
    handles.append(Line2D([], [], color=GREY, linestyle=":", label=f"Target, {results.horizon.target:.0%}"))
    paper.add_legend(figure, handles, len(handles))
    return figure


def _draw_panel(axes: Axes, results: Results, score: str, styles: dict[str, Style]) -> None:
    horizon = results.horizon
    curves = compute_mean_curve(compute_scores(results.metrics, horizon.time, score=score))
    for label, curve in curves.groupby("algorithm", sort=False):
        style = styles[str(label)]
        time = curve["time"]
        axes.fill_between(time, curve["low"], curve["high"], color=style.colour, alpha=0.12, linewidth=0)
        axes.plot(time, curve["median"], color=style.colour, linestyle=style.dash, linewidth=1.1, label=label)
    axes.axhline(horizon.target, color=GREY, linestyle=":", linewidth=0.9)
    axes.set(xlim=(0, horizon.time), ylim=ACCURACY_RANGE)
    axes.set_xlabel("Time (s)", size=paper.LABEL_SIZE)
    axes.yaxis.set_major_formatter(PercentFormatter(1, decimals=0))
