"""Draw the figures of break-even.md, link-speed.md, claims.md and the studies on CIFAR-10 from results/published.

Summaries have no curves, so the figure of own models in default-experiment.md is redrawn only if its runs are in
results/. `generate_results.py rerun default-horizon` puts them there.
"""

from pathlib import Path

from matplotlib.figure import Figure

from docs.generators.break_even_page import plot_break_even
from docs.generators.cifar import CifarStudy
from docs.generators.cifar_page import plot_cifar, plot_equal_time
from docs.generators.claims_figure import plot_claim
from docs.generators.held_models import plot_held_models
from docs.generators.link_speed_tables import group_by_path
from docs.generators.published import read_publication
from docs.generators.published_tables import find_claim, get_columns
from testbed.analysis.figures.drawing.paper_layout import PAGE_WIDTH
from testbed.analysis.figures.sweeps.link_speed import draw_panels
from testbed.record import load_results

DOCS = Path(__file__).resolve().parent
SUMMARIES = DOCS.parent / "results" / "published"
DPI = 200


def plot_link_speed() -> Figure:
    paths = group_by_path(*(read_publication(SUMMARIES / f"{name}.json") for name in ("link-speed", "link-speed-loss")))
    figure = Figure(figsize=(PAGE_WIDTH, 2.6), layout="constrained")
    draw_panels(figure, {f"RTT {path}": curves for path, curves in paths.items()}, len(paths), {})
    return figure


def save_break_even() -> None:
    sweep, alone = (read_publication(SUMMARIES / f"{name}.json") for name in ("break-even", "break-even-alone"))
    plot_break_even(sweep, alone).savefig(DOCS / "break-even" / "break-even.png", dpi=DPI)


def save_claims() -> None:
    tuned = read_publication(SUMMARIES / "nbsync-grid.json")
    authors = read_publication(SUMMARIES / "nbsync-authors.json")
    rows = {f"Same lr: {name}": summary for name, summary in get_columns(authors).items()}
    rows |= {f"Tuned: {name}": summary for name, summary in get_columns(tuned).items()}
    plot_claim(find_claim(authors), rows).savefig(DOCS / "claims" / "nbsync.png", dpi=DPI)
    netmax = read_publication(SUMMARIES / "netmax-classes.json")
    ((_, emulated),) = read_publication(SUMMARIES / "netmax-traffic.json").sweep.configs
    rows = get_columns(netmax) | {"three machines, emulated": emulated}
    figure = plot_claim(find_claim(netmax), rows, controls=["equal-traffic"])
    figure.savefig(DOCS / "claims" / "netmax.png", dpi=DPI)


def save_cifar() -> None:
    for name, plot in {"cifar": plot_cifar, "cifar-equal-time": plot_equal_time}.items():
        plot(CifarStudy.read(SUMMARIES / f"{name}.json")).savefig(DOCS / "gallery" / f"{name}.png", dpi=DPI)


def save_held_models() -> None:
    if (SUMMARIES.parent / "default-horizon").is_dir():
        figure = plot_held_models(load_results(SUMMARIES.parent, "default-horizon"))
        figure.savefig(DOCS / "default-experiment" / "held_models.png", dpi=DPI)


if __name__ == "__main__":
    plot_link_speed().savefig(DOCS / "link-speed" / "link-speed.png", dpi=DPI)
    save_break_even()
    save_cifar()
    save_claims()
    save_held_models()
