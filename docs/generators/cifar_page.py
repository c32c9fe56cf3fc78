"""The tables, the headlines and the figures of the studies on CIFAR-10."""

import math
from collections.abc import Iterable
from statistics import fmean, median

from matplotlib.figure import Figure
from matplotlib.ticker import PercentFormatter

from docs.generators.cifar import ONE_WORKER, CifarStudy
from docs.generators.published import Publication
from docs.generators.versions import format_versions
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.styles import BLACK, GREY, assign_styles
from testbed.analysis.text.formatting import format_markdown_table
from testbed.listing import join_names

RIVALS = ("nbsync", "netmax", "fedavg", "adpsgd", "ssgd")
PLAIN_LOOP = "Plain PyTorch loop"
ACCURACY_RANGE = (0.3, 0.85)
MIN_TIME = 20


def format_cifar(study: CifarStudy, default: Publication) -> str:
    """Format the study's medians beside the times of the default experiment, and name the version that ran it."""
    ((_, mlp),) = default.sweep.configs
    mlp_times = {row.algorithm: _format_time(row.time.value, row.bounds.value) for row in mlp.algorithms}
    header = ["Algorithm", "Seeds", *(f"Time to {target:.0%}" for target in study.targets)]
    header += ["Final accuracy", "Own model", "Sent between sites", f"MLP: time to {mlp.target:.0%}"]
    rows = []
    for label, name in study.names.items():
        runs = study.get_runs(label)
        end = min(run.times[-1] for run in runs)
        row = [name, str(len(runs))]
        row += [_format_times(study.get_times(label, target), end) for target in study.targets]
        row.append(f"{study.compute_accuracy(label):.1%}")
        row.append(f"{median(run.own_accuracy for run in runs):.1%}")
        row.append(f"{median(run.bytes_between_sites for run in runs) / 1e9:,.0f} GB")
        row.append(mlp_times.get(label, ""))
        rows.append(row)
    rows.append([PLAIN_LOOP, "1", "", "", f"{study.plain[-1]:.1%}", "", "", ""])
    return f"{format_markdown_table(header, rows).strip()}\n\n*{_format_caption(study)}*"


def format_cifar_headline(study: CifarStudy) -> str:
    """Compare gossip with SSGD at the lower target, and state which algorithms reach the higher one."""
    target, lower = study.targets
    times = {label: median(study.get_times(label, lower)) for label in RIVALS}
    speedups = _format_range([times["ssgd"] / times[label] for label in ("adpsgd", "netmax")], ".1f")
    text = (
        f"**On CIFAR-10, AD-PSGD and NetMax train ResNet-8 to {lower:.0%} accuracy {speedups} times as "
        f"fast as SSGD,** with {_format_seeds(study, RIVALS)}. "
        "Messages are enlarged to 45 MB, and SSGD sends them through one parameter server. "
        "We estimate that all-reduce would halve that lead. "
    )
    reached = [label for label in RIVALS if math.isfinite(median(study.get_times(label, target)))]
    if reached == ["ssgd"]:
        text += f"Only SSGD reaches {target:.0%} in {len(study.plain)} epochs, but its run is much the longest. "
    return f"{text}Our images are a JPEG copy, so the originals give other numbers."


def format_equal_time(study: CifarStudy) -> str:
    """Format the study at equal time. As in a report, scores are means, and all other values are medians."""
    header = ["Algorithm", "Seeds", "Final accuracy", "Own model"]
    header += [f"Time to {target:.0%}" for target in study.targets]
    header += ["Epochs", "Sent between sites"]
    rows = []
    for label, name in study.names.items():
        runs = study.get_runs(label)
        accuracy = f"{study.compute_mean_accuracy(label):.1%}"
        spread = _format_range([run.accuracies[-1] for run in runs], ".1%")
        row = [name, str(len(runs)), accuracy if spread == accuracy else f"{accuracy} ({spread})"]
        row.append(f"{fmean(run.own_accuracy for run in runs):.1%}")
        row += [_format_times(study.get_times(label, target), _get_deadline(study)) for target in study.targets]
        row.append(f"{median(run.epochs[-1] for run in runs):.1f}")
        row.append(f"{median(run.bytes_between_sites for run in runs) / 1e9:,.0f} GB")
        rows.append(row)
    caption = _format_caption(study, "python benchmarks/cifar.py --equal-time")
    return f"{format_markdown_table(header, rows).strip()}\n\n*{caption}*"


def format_equal_time_headline(study: CifarStudy) -> str:
    """State which distributed algorithms end best, and how one worker that has all the data compares."""
    labels = _rank_distributed(study)
    best = labels[0]
    leaders = [label for label in labels if not study.is_ahead(best, label)]
    names = join_names([study.names[label] for label in leaders])
    scores = join_names([f"{study.compute_mean_accuracy(label):.1%}" for label in leaders])
    relation = "as accurate"
    if study.is_ahead(best, ONE_WORKER):
        relation = "less accurate"
    elif study.is_ahead(ONE_WORKER, best):
        relation = "more accurate"
    return (
        f"{names}, with {scores} after {_get_deadline(study) / 60:.0f} minutes. "
        f"One worker with all the data is {relation}."
    )


def _rank_distributed(study: CifarStudy) -> list[str]:
    """Return the labels of all entries but the single worker, the most accurate first."""
    labels = [label for label in study.names if label != ONE_WORKER]
    return sorted(labels, key=study.compute_mean_accuracy, reverse=True)


def _get_deadline(study: CifarStudy) -> float:
    """Return the latest evaluation of any run. A server's last one is at the end of its last complete round."""
    return max(run.times[-1] for run in study.runs)


def _format_seeds(study: CifarStudy, labels: Iterable[str]) -> str:
    count = _format_range([len(study.get_runs(label)) for label in labels], "d")
    return "one seed" if count == "1" else f"{count} seeds"


def _format_range(values: list[float], spec: str) -> str:
    low, high = (format(pick(values), spec) for pick in (min, max))
    return low if low == high else f"{low} to {high}"


def _format_time(seconds: float, end: float) -> str:
    return f"{seconds:,.0f} s" if math.isfinite(seconds) else f"> {end:,.0f} s"


def _format_times(times: list[float], end: float) -> str:
    """Format the median, and the range if the seeds differ. `end` is the duration of the shortest run."""
    low, middle, high = (_format_time(pick(times), end) for pick in (min, median, max))
    return middle if low == high else f"{middle} ({low} to {high})"


def _format_caption(study: CifarStudy, command: str = "python benchmarks/cifar.py") -> str:
    minutes = [run.wall_seconds / 60 for run in study.runs]
    return (
        f"`{command}` with {format_versions(study.versions)}. The {len(minutes)} runs took "
        f"{min(minutes):.0f} to {max(minutes):.0f} minutes each, and {sum(minutes) / 60:.1f} hours in all."
    )


def plot_cifar(study: CifarStudy) -> Figure:
    """Plot the accuracy of every run against time and against epochs."""
    styles = assign_styles(list(study.names), ["local"], study.names)
    figure = Figure(figsize=(paper.PAGE_WIDTH, 3.2), layout="constrained")
    by_time, by_epoch = paper.add_panels(figure, 2, 2, sharey=True)
    handles = []
    for label, name in study.names.items():
        style = styles[label]
        for run in study.get_runs(label):
            for axes, x in ((by_time, run.times), (by_epoch, run.epochs)):
                axes.plot(x[1:], run.accuracies[1:], color=style.colour, linestyle=style.dash, linewidth=0.9)
        handles += by_time.plot([], [], color=style.colour, linestyle=style.dash, label=name)
    epochs = range(1, len(study.plain) + 1)
    handles += by_epoch.plot(epochs, study.plain, ".", color=BLACK, markersize=3, label=PLAIN_LOOP)
    for target in study.targets:
        for axes in (by_time, by_epoch):
            axes.axhline(target, color=GREY, linestyle=":", linewidth=0.7)
    handles += by_time.plot([], [], color=GREY, linestyle=":", linewidth=0.7, label="Targets")

    by_time.set(xscale="log", xlim=(MIN_TIME, None), ylim=ACCURACY_RANGE)
    by_time.xaxis.set_major_formatter("{x:,.0f}")
    by_time.yaxis.set_major_formatter(PercentFormatter(1, decimals=0))
    by_time.set_xlabel("Time (s)", size=paper.LABEL_SIZE)
    by_time.set_ylabel("Test accuracy of the averaged model", size=paper.LABEL_SIZE)
    by_epoch.set_xlabel("Epochs", size=paper.LABEL_SIZE)
    paper.add_legend(figure, handles, math.ceil(len(handles) / 2))
    return figure


def plot_equal_time(study: CifarStudy) -> Figure:
    """Plot the accuracy of every run against time. The legend is in the order of the final accuracies."""
    styles = assign_styles(list(study.names), [ONE_WORKER], study.names)
    figure = Figure(figsize=(paper.PAGE_WIDTH, 3.4), layout="constrained")
    (axes,) = paper.add_panels(figure, 1, 1)
    for label, name in study.names.items():
        style = styles[label]
        for run in study.get_runs(label):
            axes.plot(run.times, run.accuracies, color=style.colour, linestyle=style.dash, linewidth=0.8)
        entry = f"{name}: {study.compute_mean_accuracy(label):.1%}"
        axes.plot([], [], color=style.colour, linestyle=style.dash, label=entry)
    deadline = _get_deadline(study)
    axes.hlines(study.targets, 0, deadline, color=GREY, linestyle=":", linewidth=0.7, label="Targets")

    axes.set(xlim=(0, deadline), ylim=ACCURACY_RANGE)
    axes.xaxis.set_major_formatter("{x:,.0f}")
    axes.yaxis.set_major_formatter(PercentFormatter(1, decimals=0))
    axes.set_xlabel("Time (s)", size=paper.LABEL_SIZE)
    axes.set_ylabel("Test accuracy of the averaged model", size=paper.LABEL_SIZE)
    axes.legend(loc="upper left", bbox_to_anchor=(1, 1), frameon=False, fontsize=paper.LABEL_SIZE)
    return figure
