"""Performance profiles of the algorithms in a sweep."""

from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure
from matplotlib.ticker import PercentFormatter

from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE, PAGE_WIDTH
from testbed.analysis.figures.drawing.styles import assign_styles, style_axes
from testbed.analysis.sweep import MAX_ALGORITHMS_SHOWN, SweepSummary
from testbed.tools.studies.performance_profile import MAX_RATIO, compute_profiles


def plot_performance_profile(sweep: SweepSummary) -> Figure:
    """Plot the best profiles, and those of algorithms that ran in every configuration."""
    profiles, count = compute_profiles(sweep), len(sweep.configs)
    shown = sorted(profiles, key=lambda label: profiles[label].num_run < count)[:MAX_ALGORITHMS_SHOWN]
    styles = assign_styles(shown, names=sweep.display_names)
    figure = Figure(figsize=(PAGE_WIDTH, 3.2), facecolor="white", layout="constrained")
    FigureCanvasAgg(figure)
    axes = figure.subplots()
    style_axes(axes)
    for label in filter(shown.__contains__, profiles):
        profile, style = profiles[label], styles[label]
        ratios = sorted({1.0, MAX_RATIO, *(ratio for ratio in profile.ratios if ratio < MAX_RATIO)})
        name = f"{style.name} ({profile.format_score()})"
        axes.step(ratios, list(map(profile.get_fraction, ratios)), where="post", label=name, **style.line)
    axes.set(xlim=(0.97, MAX_RATIO + 0.03), ylim=(-0.02, 1.02))
    axes.yaxis.set_major_formatter(PercentFormatter(1))
    axes.set_xlabel("Time to target, relative to the fastest algorithm", fontsize=LABEL_SIZE)
    axes.set_ylabel(f"Fraction of the {count} configurations", fontsize=LABEL_SIZE)
    if shown:
        figure.legend(loc="outside right center", frameon=False, fontsize=LABEL_SIZE)
    return figure
