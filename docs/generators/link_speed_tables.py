"""The tables of the manual's page on bandwidth requirements."""

from collections.abc import Callable, Iterable, Sequence

from docs.generators.published import Publication
from testbed.analysis.measures.cost.link_speed import BandwidthCurve, BandwidthPoint
from testbed.analysis.text.formatting import format_markdown_table
from testbed.analysis.text.link_speed import format_bandwidth

LONG_PATH, LOSSY_PATH = "100 ms", "100 ms, 0.1% loss"
"""Names of the paths on which mitigations are compared."""
IDEAL = "Ideal link"
MITIGATIONS = {
    "no slow start after idle": "CUBIC tuned, `slow_start_after_idle: false`",
    "16 streams stock": "CUBIC stock, `streams: 16`",
    "4 bits": "CUBIC tuned, `bits: 4`",
    "eager": "CUBIC tuned, `eager: true`",
}
"""Row heading of each label in link-speed-remedies.yaml."""

Paths = dict[str, dict[str, BandwidthCurve]]
"""Curves by path and TCP setting."""


def group_by_path(lossless: Publication, lossy: Publication) -> Paths:
    """Group the curves of link-speed.yaml and link-speed-loss.yaml."""
    paths: Paths = {}
    for curve in (*lossless.sweep.bandwidth_curves, *lossy.sweep.bandwidth_curves):
        paths.setdefault(curve.axis_values.get("rtt", LOSSY_PATH), {})[curve.axis_values["tcp"]] = curve
    return paths


def format_utilisation(lossless: Publication, lossy: Publication) -> str:
    """Compare the TCP settings on every path and bandwidth."""
    paths = group_by_path(lossless, lossy)
    rows = [
        ["" if index else path, *row]
        for path, curves in paths.items()
        for index, row in enumerate(_build_rows(list(curves.values())))
    ]
    table = format_markdown_table(["RTT", "Bandwidth", IDEAL, *paths[LONG_PATH]], rows)
    return f"{table}\n{_describe_spread(lossy.sweep.bandwidth_curves)}"


def format_buffers(buffers: Publication) -> str:
    """Compare the TCP settings on one path."""
    curves = buffers.sweep.bandwidth_curves
    header = ["Bandwidth", IDEAL, *(curve.axis_values["tcp"] for curve in curves)]
    return format_markdown_table(header, _build_rows(curves))


def _build_rows(curves: Sequence[BandwidthCurve]) -> list[list[str]]:
    """Return a row per bandwidth, with the ideal link and each curve."""
    return [
        [format_bandwidth(rate), f"{curves[0].ideal_utilisation(rate):.1%}"]
        + [_format_point(_get_point(curve, rate)) for curve in curves]
        for rate in (point.rate for point in curves[0].points)
    ]


def _get_point(curve: BandwidthCurve, rate: float) -> BandwidthPoint:
    return next(point for point in curve.points if point.rate == rate)


def _format_point(point: BandwidthPoint) -> str:
    seconds = point.stats.blocked
    return f"{point.stats.utilisation:.1%} ({seconds:.{0 if seconds >= 10 else 1}f} s)"


def _describe_spread(curves: Iterable[BandwidthCurve]) -> str:
    points = [point for curve in curves for point in curve.points]
    spread = 100 * max(point.interval[1] - point.interval[0] for point in points)
    num_seeds = max(len(point.by_seed) for point in points)
    return f"Values with loss are medians of {num_seeds} seeds, which differ by at most {spread:.1f} percentage points."


def format_mitigations(remedies: Publication, lossless: Publication, lossy: Publication) -> str:
    """Compare each mitigation with the TCP settings of the main table."""
    paths = group_by_path(lossless, lossy)
    settings = {name: [curve, paths[LOSSY_PATH][name]] for name, curve in paths[LONG_PATH].items()}
    curves = remedies.sweep.bandwidth_curves
    for label, name in MITIGATIONS.items():
        settings[name] = [curve for curve in curves if curve.axis_values["mitigation"] == label]
    rates = [point.rate for point in curves[0].points]
    header = [f"{loss}, {format_bandwidth(rate)}" for loss in ("No loss", "0.1% loss") for rate in rates]
    rows = [
        [name, *(f"{_get_point(curve, rate).stats.utilisation:.1%}" for curve in pair for rate in rates)]
        for name, pair in settings.items()
    ]
    spread = _describe_spread([*curves, *lossy.sweep.bandwidth_curves])
    return f"{format_markdown_table(['Setting', *header], rows)}\n{spread}"


TABLES: dict[str, Callable[..., str]] = {
    "link-utilisation": format_utilisation,
    "link-buffers": format_buffers,
    "link-mitigations": format_mitigations,
}
