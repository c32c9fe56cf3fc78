"""Captions, footnotes and axis labels of figures. A caption states the setup and the caveats, and gives no advice."""

from __future__ import annotations

import re
import textwrap
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import combinations
from pathlib import Path
from typing import NamedTuple

from testbed.analysis.algorithm_names import get_display_names
from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.costs import format_throughputs
from testbed.analysis.text.events import LOSS, describe_events
from testbed.analysis.text.failures import describe_failures
from testbed.analysis.text.formatting import capitalise, format_count, format_label, join_names, join_truncated
from testbed.analysis.text.tuning import describe_tuning
from testbed.analysis.text.workload import describe_model_size, describe_partition, describe_training, strip_directory
from testbed.network.model import Channel, Network, Tcp
from testbed.network.routes import compute_rtt
from testbed.network.scaling import scale_event, scale_network
from testbed.paths import NETWORKS
from testbed.record.caveat import Caveat, select_caveats
from testbed.record.json_file import read_json
from testbed.record.results import Results
from testbed.record.tables import MEAN
from testbed.spec.engines import ENGINES
from testbed.spec.horizon import AVERAGE, CONSENSUS, SCORES
from testbed.spec.network.presets import PRESETS
from testbed.spec.parsing.units import DURATION, FLOP_RATE, PERCENTAGE, RATE, SIZE, format_quantity, parse_quantity
from testbed.spec.run import Compute, RunSpec
from testbed.spec.sim_limits import BUFFER

ENGINE_CAPTIONS = {
    "virtual": "virtual time: emulated network, Linux TCP",
    "sim": "virtual time: simulated network",
    "live": "wall-clock time: emulated network, Linux TCP",
}
MAX_FOOTNOTE_CHARS = 400
"""Length of the longest warning that a footnote quotes."""
MAX_WARNINGS = 12
"""Maximum number of errors and warnings in a figure, a caption or the dashboard."""
MAX_PAIRED_SITES = 100
"""Maximum number of sites between which all RTTs are computed."""
AXIS_NAMES = {
    "rate": "bandwidth", "rtt": "RTT", "delay": "one-way delay", "lr": "learning rate", "batch": "batch size",
    "step": "time per step", "data": "dataset", "mtu": "MTU", "tcp": "TCP",
    "congestion": "congestion control",
}  # fmt: skip
"""The quantity that a matrix axis varies, if its key does not name it."""
_NUMBERS = re.compile(r"(?<![\w.-])(\d+(?:,\d{3})*(?:\.\d+)?(?:e-\d+)?(?:\N{EN DASH}\d+(?:\.\d+)?)?)")
"""A number or a range that is not part of a name."""
RATE_UNITS = ((1e12, "Tbit/s"), (1e9, "Gbit/s"), (1e6, "Mbit/s"), (1e3, "kbit/s"), (1.0, "bit/s"))


def describe_network(network: Network, ignored: Collection[str] = ()) -> str:
    """Describe a network, such as "8 workers, star, 10-100 Mbit/s, RTT to the server 20-200 ms".

    Bandwidths are per link. RTTs are between the server and the workers, or between workers if there is no server. A
    LAN is included if it is slower than all links, or if a link is unshaped. Settings in `ignored` were not simulated
    and are omitted.
    """
    parts = [
        format_count(len(network.workers), "worker"),
        _format_name(network),
        *list_link_ranges(network, ignored=ignored),
    ]
    return ", ".join(parts + describe_limits(network, ignored))


def _format_name(network: Network) -> str:
    """Return the name of a built-in network as it is, and mark any other, which may be any word, as a name."""
    is_builtin = network.name in (*PRESETS, "custom") or network.name in {path.stem for path in NETWORKS.glob("*.yaml")}
    return network.name if is_builtin else f'topology "{network.name}"'


def list_link_ranges(*networks: Network, ignored: Collection[str] = (LOSS,)) -> list[str]:
    """Describe the ranges of bandwidth, RTT and packet loss over one or more networks; see `describe_network`."""
    channels: list[Channel] = []
    access_links: list[Channel] = []
    rtts: list[float] = []
    to_server = True
    for network in networks:
        own = [channel for link in network.links for channel in (link.forward, link.backward)]
        lans = [site.lan for site in network.sites if site.hosts or not own]
        if own and not any(link.is_unshaped for link in network.links):
            slowest = min(channel.rate or 0.0 for channel in own)
            lans = [lan for lan in lans if (lan.rate or slowest) < slowest]
        channels += own + lans
        access_links += [
            lan for site in network.sites if site.hosts and site.up_rate for lan in (site.uplink, site.lan)
        ]
        paths = _compute_rtts(network) if own else []
        to_server &= bool(paths) and network.server is not None
        rtts += paths or [link.rtt for link in network.links] or [2 * lan.delay for lan in lans]
    parts = _format_bandwidths(channel.rate for channel in channels + access_links)
    if any(rtts):
        parts.append(f"RTT{' to the server' if to_server else ''} {format_range(1e3 * rtt for rtt in rtts)} ms")
    losses = [100 * channel.loss for channel in channels]
    return [*parts, f"loss {format_range(losses)}%"] if any(losses) and LOSS not in ignored else parts


def describe_limits(network: Network, ignored: Collection[str] = ()) -> list[str]:
    """Describe the limits per connection and per host, the MTU, ECN and ECMP, if they are set and not `ignored`."""
    parts = []
    if network.has_connection_limits and "connection_bandwidth" not in ignored:
        channels = [channel for link in network.links for channel in (link.forward, link.backward)]
        limits = [channel.connection_bandwidth for channel in channels + [site.lan for site in network.sites]]
        parts += [f"{text} per connection" for text in _format_bandwidths(limits)]
    hosts = [site.processing for site in network.sites if site.hosts]
    parts += [f"hosts process {text}" for text in _format_bandwidths(host.throughput for host in hosts)]
    if costs := [1e3 * host.per_message for host in hosts if host.per_message]:
        parts.append(f"{format_range(costs)} ms per message")
    if network.framing != Channel() and "mtu" not in ignored:
        parts.append(f"MTU {network.framing.mtu}")
    if network.has_ecn and "ecn" not in ignored:
        thresholds = [channel.ecn_threshold / 1e3 for channel in network.list_channels() if channel.ecn_threshold]
        parts.append(f"ECN from {format_range(thresholds)} kB" if thresholds else "ECN")
    if network.ecmp and "ecmp" not in ignored:
        parts.append("ECMP")
    return parts


def _compute_rtts(network: Network) -> list[float]:
    """Return the inter-site RTTs in seconds: server to workers, or between all workers if there is no server."""
    site_workers = {network.get_site(worker).name: worker for worker in network.workers}
    if network.server is not None:
        pairs = [(network.server, worker) for worker in site_workers.values()]
    else:
        workers = list(site_workers.values())
        if len(workers) > MAX_PAIRED_SITES:  # in a star, these sites include the extremes
            workers[1:] = sorted(workers[1:], key=lambda worker: compute_rtt(network, workers[0], worker))
            del workers[MAX_PAIRED_SITES // 2 : -MAX_PAIRED_SITES // 2]
        pairs = list(combinations(workers, 2))
    return [compute_rtt(network, a, b) for a, b in pairs if network.get_site(a) != network.get_site(b)]


def _format_bandwidths(values: Iterable[float | None]) -> list[str]:
    """Format the range of the rates that are set, in the unit that suits the lowest."""
    rates = [rate for rate in values if rate is not None]
    if not rates:
        return []
    size, unit = choose_rate_unit(min(rates))
    return [f"{format_range(rate / size for rate in rates)} {unit}"]


def choose_rate_unit(rate: float) -> tuple[float, str]:
    """Return the size in bit/s and the name of the largest unit in which `rate` is at least 1."""
    return next((size, unit) for size, unit in RATE_UNITS if round(rate) >= size or size == 1.0)


def format_range(values: Iterable[float]) -> str:
    """Format the range of `values` to three significant digits: "10-100", or "10" if they are all equal."""
    numbers = list(values)
    low, high = _format_number(min(numbers)), _format_number(max(numbers))
    return low if low == high else f"{low}\N{EN DASH}{high}"


def _format_number(value: float) -> str:
    """Format a number to three significant digits, writing large numbers in full."""
    return f"{value:.0f}" if abs(value) >= 100 else f"{value:.3g}"


def describe_compute(compute: Compute) -> str:
    """Describe a compute model, such as "modelled compute 40 ms/step, slowdown 1-3x, stragglers 5x"."""
    if compute.measured:
        text = "compute time measured during the run, so not reproducible"
    elif compute.device:
        text = f"modelled compute {compute.device.name} at {compute.device.utilisation:.0%} of peak"
    elif compute.flops:
        text = f"modelled compute {format_quantity(compute.flops, FLOP_RATE)}"
    elif not compute.step:
        text = "zero compute time"
    else:
        text = f"modelled compute {_format_number(1e3 * compute.step)} ms/step"
    notes = [compute.profile] if compute.profile else []
    notes += [f"{_format_number(1e3 * compute.base)} ms for any batch size"] if compute.base else []
    if notes:
        text += f" ({'; '.join(notes)})"
    if any(factor != 1 for factor in compute.slowdown):
        text += f", slowdown {format_range(compute.slowdown)}x"
    if compute.jitter.kind != "none":
        text += f", {compute.jitter.kind.replace('trace', 'traced')} jitter"
    if compute.stragglers:
        text += f", stragglers {_format_number(compute.stragglers.slowdown)}x"
    if num_varying := len({change.rank for change in compute.changes}):
        text += f", {format_count(num_varying, 'worker')} changing speed"
    return ", ".join([text, *format_throughputs(compute)])


def describe_tcp(tcp: Tcp) -> str:
    """Describe TCP settings, such as "cubic, slow start after idle, 4 streams"."""
    streams = f", {tcp.streams} streams" if tcp.streams > 1 else ""
    return f"{tcp.congestion}, {'' if tcp.slow_start_after_idle else 'no '}slow start after idle{streams}"


def format_buffers(run: RunSpec, ignored: Collection[str] = (BUFFER,)) -> str:
    """Describe a run's socket buffers, at full size if the run is scaled."""
    if ENGINES[run.engine].simulated and (run.tcp.buffer is None or BUFFER in ignored):
        return "unlimited buffers"
    if run.tcp.buffer is None:
        return "buffers sized for the path"
    if run.tcp.send_buffer is not None:
        return "stock Linux buffers"
    return f"{_format_number(run.tcp.buffer / run.workload.scale / 1e6)} MB buffers"


def format_seeds(seeds: Iterable[int]) -> str:
    """Format seeds as "seed 1", "seeds 1-3" or "seeds 1, 4, 9"."""
    distinct = sorted(set(seeds))
    if len(distinct) == 1:
        return f"seed {distinct[0]}"
    if len(distinct) > 2 and distinct == list(range(distinct[0], distinct[-1] + 1)):
        return f"seeds {distinct[0]}\N{EN DASH}{distinct[-1]}"
    return "seeds " + ", ".join(str(seed) for seed in distinct)


def describe_seeds(*comparisons: Comparison) -> str:
    """Format the seeds of the finished runs, and name the algorithms with fewer: "seeds 1-6 (Local: seed 1)"."""
    by_name: dict[str, set[int]] = {}
    for item in comparisons:
        for label, seed in item.results.done[["algorithm", "seed"]].itertuples(index=False, name=None):
            by_name.setdefault(item.display_names.get(label, label), set()).add(seed)
    seeds = set[int]().union(*by_name.values())
    if any(item.results.stopping_rule for item in comparisons):
        return f"{_count_seeds(comparisons)} per algorithm, chosen by a sequential test"
    fewer = [f"{name}: {format_seeds(own)}" for name, own in by_name.items() if own != seeds]
    return format_seeds(seeds) + (f" ({'; '.join(fewer)})" if fewer else "")


def _count_seeds(comparisons: Sequence[Comparison]) -> str:
    """Format the number of seeds of the ranked algorithms, or else of the controls: "6 seeds", "4 to 12 seeds"."""
    counts: list[int] = []
    for item in comparisons:
        by_label = item.results.done["algorithm"].value_counts()
        ranked = by_label.drop(item.results.controls, errors="ignore")
        counts += list(ranked if len(ranked) else by_label)
    low, high = min(counts, default=0), max(counts, default=0)
    return format_count(high, "seed") if low == high else f"{low} to {high} seeds"


def format_subtitle(results: Results | Comparison, *, scores: bool = True, caveats: bool = True) -> list[str]:
    """Return the subtitle lines of a figure: the setup, the engine, and the caveats that describe them.

    Uses the spec of the first run, since all runs of an experiment share the network, workload and engine. `scores`
    includes the note on how replicas are scored. `list_warnings` returns the remaining caveats.
    """
    comparison = Comparison.of(results)
    results = comparison.results
    if not results.specs or results.done.empty:
        return [results.experiment]
    setup = _describe_runs([comparison])
    settings = select_caveats(comparison.caveats, ["note"]) if caveats else []
    settings = [caveat for caveat in settings if caveat.kind != "simulation"]
    simulation = [caveat for caveat in comparison.caveats if caveats and caveat.kind == "simulation"]
    notes = (setup.tuning, describe_replica_scores(results) if scores else "", *setup.rules)
    optional = filter(None, (*map(str, settings), *notes, *map(str, simulation)))
    return [f"{results.experiment}: {setup.network}; {setup.workload}", setup.engine, *optional]


def format_setup_line(configs: Sequence[Results], by_size: bool = False) -> str:
    """Name the model, data, network and seeds of one or more configurations; "" if no run has finished.

    `by_size` names the size of the payload, if there is one, instead of the model and the data.
    """
    finished = [Comparison(results) for results in configs if not results.done.empty]
    runs = [run for item in finished for run in item.results.specs.values()]
    if not runs:
        return ""
    tasks = dict.fromkeys(_name_task(run, by_size) for run in runs)
    network = _merge(f"{format_count(len(run.network.workers), 'worker')}, {_format_name(run.network)}" for run in runs)
    engine = "simulated" if ENGINES[runs[0].engine].simulated else "emulated"
    return f"{join_truncated(list(tasks))}; {network}; {_count_seeds(finished)}, {engine}"


def _name_task(run: RunSpec, by_size: bool) -> str:
    if run.algorithm.programs:
        return "external programs"
    workload = run.workload
    if workload.parameters or (by_size and workload.payload):
        return describe_model_size(workload)
    task = f"{strip_directory(workload.model)} on {strip_directory(workload.data)}"
    return f"{task} ({describe_partition(workload.partition, workload.partition_by)})"


class _Setup(NamedTuple):
    network: str
    workload: str
    engine: str
    tuning: str
    rules: list[str]
    """How runs are executed and when they end."""


def _describe_runs(comparisons: Sequence[Comparison]) -> _Setup:
    """Describe the setup of one or more configurations, with ranges for the numbers that differ between them."""
    runs = [next(iter(item.results.specs.values())) for item in comparisons]
    ignored = {setting for item in comparisons for setting in item.ignored_settings}
    # Dividing by the scale restores the configured bandwidths.
    scaled = dict.fromkeys((run.network, run.workload.scale) for run in runs)
    networks = [network if scale == 1 else scale_network(network, 1 / scale) for network, scale in scaled]
    events = [[scale_event(event, 1 / run.workload.scale) for event in run.events] for run in runs]
    network = [
        _merge(f"{format_count(len(network.workers), 'worker')}, {_format_name(network)}" for network in networks),
        *list_link_ranges(*networks, ignored=ignored),
        _merge(", ".join(describe_limits(network, ignored)) for network in networks),
        _merge(describe_events(own, run.traffic, ignored) for own, run in zip(events, runs, strict=True)),
        _merge(describe_failures(item.results) for item in comparisons),
    ]
    rates = [_get_learning_rates(item.results) for item in comparisons]
    values = [rate for by_name in rates for rate in by_name.values()]
    common = rates[0] if all(by_name == rates[0] for by_name in rates) else None
    training = _merge(
        _describe_training(item.results, common or {"": rate})
        for item, by_name in zip(comparisons, rates, strict=True)
        for rate in ({min(values), max(values)} if by_name else ())  # unknown for programs
    )
    seeds = describe_seeds(*comparisons)
    tcp = _merge(f"{describe_tcp(run.tcp)}, {format_buffers(run, ignored)}" for run in runs)
    compute = _merge(describe_compute(run.compute) for run in runs)
    rules = zip(*(_list_rules(run, item.results) for run, item in zip(runs, comparisons, strict=True)), strict=True)
    return _Setup(
        ", ".join(filter(None, network)),
        f"{training or 'external programs'}, {seeds}",
        f"{ENGINE_CAPTIONS.get(runs[0].engine, runs[0].engine)} ({tcp}), {compute}",
        _merge(describe_tuning(item.results) for item in comparisons),
        [text for variants in rules if (text := _merge(variants))],
    )


def _get_learning_rates(results: Results) -> dict[str, float]:
    names = get_display_names(results)
    return {names[label]: run.workload.lr for (label, _), run in results.specs.items() if not run.algorithm.programs}


def _describe_training(results: Results, rates: dict[str, float]) -> str:
    workload = next(iter(results.specs.values())).workload
    momenta = {run.workload.momentum for run in results.specs.values() if not run.algorithm.programs}
    has_split = bool(workload.validation) and any(
        read_json(Path(path) / "env.json").get("validation_data") for path in results.done["path"]
    )
    if len(momenta) > 1:
        return f"{describe_training(replace(workload, momentum=0.0), rates, has_split)}, momentum by algorithm"
    return describe_training(workload, rates, has_split)


def _list_rules(run: RunSpec, results: Results) -> list[str]:
    stop = "runs stop at the target" if run.stops_at_target else ""
    if run.horizon.sustain > 1:
        suffix = "; runs then stop" if stop else ""
        stop = f"the target must hold for {run.horizon.sustain} consecutive evaluations{suffix}"
    return [
        "each worker runs in a container" if run.container and not results.done["degraded"].any() else "",
        stop,
        f"runs end after round {run.max_rounds}" if run.max_rounds and not run.workload.parameters else "",
        f"runs end after {run.max_samples:,} samples" if run.max_samples else "",
    ]


def _merge(descriptions: Iterable[str]) -> str:
    """Merge comma-separated descriptions: "mlp, batch 16" and "mlp, batch 64" become "mlp, batch 16-64"."""
    texts = list(dict.fromkeys(descriptions))
    if len(texts) < 2:
        return "".join(texts)
    groups: dict[tuple[int, tuple[str, ...]], list[list[str]]] = {}
    for text in texts:
        repeats: Counter[tuple[str, ...]] = Counter()
        for part in filter(None, re.split(r", (?![^(]*\))", text)):  # not within parentheses
            pieces = _NUMBERS.split(part)
            repeats[words := tuple(pieces[::2])] += 1
            groups.setdefault((repeats[words], words), []).append(pieces[1::2])
    common: list[str] = []
    others: list[str] = []
    for (_, words), variants in groups.items():
        numbers = [_merge_numbers(column) for column in zip(*variants, strict=True)]
        merged = "".join(word + number for word, number in zip(words, [*numbers, ""], strict=True))
        (common if len(variants) == len(texts) else others).append(merged)
    return ", ".join([*common, f"in some configurations {' or '.join(others)}"] if others else common)


def _merge_numbers(numbers: Iterable[str]) -> str:
    ends = {end for number in numbers for end in number.split("\N{EN DASH}")}
    ordered = sorted(ends, key=lambda end: float(end.replace(",", "")))
    return "\N{EN DASH}".join(dict.fromkeys([ordered[0], ordered[-1]]))


def describe_replica_scores(results: Results) -> str:
    """Describe how the algorithms that are not scored by a global model are scored, or return "" if there are none."""
    trained = results.metrics[results.metrics["version"] > 0]
    replicas = [str(label) for label in trained["algorithm"][trained["node"] == MEAN].unique()]
    rest = trained[~trained["algorithm"].isin(replicas)].groupby("algorithm", sort=False)["node"].nunique()
    averaged = [str(label) for label in rest.index[rest > 1]]
    mode = results.horizon.score if results.specs else CONSENSUS
    score = "score of the average of the workers' models" if mode == AVERAGE else SCORES[mode]
    groups = (replicas, score), (averaged, "mean score of the workers' local models")
    names = get_display_names(results)
    return "; ".join(f"{', '.join(names[label] for label in labels)}: {note}" for labels, note in groups if labels)


class SweepSetup(Comparison):
    """What a sweep's caption describes: the setups of its configurations, and the problems of all."""

    def __init__(self, sweep: SweepSummary, configs: Sequence[Results]) -> None:
        notes = (select_caveats(summary.caveats, ["note"]) for _, summary in sweep.configs)
        by_kind: dict[tuple[str, tuple[str, ...], str], list[Caveat]] = {}
        for note in (note for own in notes for note in own):
            by_kind.setdefault((note.kind, note.subject, _NUMBERS.sub("", note.text)), []).append(note)
        merged = [replace(items[0], text=_merge(item.text for item in items)) for items in by_kind.values()]
        self.sweep, self.configs = sweep, [Comparison(results) for results in configs]
        name = sweep.name if len(configs) == len(sweep.configs) else f"{sweep.name}, first configuration"
        super().__init__(replace(configs[0], experiment=name), caveats=[*select_caveats(sweep.caveats), *merged])


def describe_setup(sweep: SweepSummary, first: Results | Sequence[Results]) -> Comparison:
    """Return what a sweep's caption describes, given the results of all configurations or only of the first."""
    return SweepSetup(sweep, [first] if isinstance(first, Results) else first)


def list_warnings(results: Results | Comparison, headline: str = "") -> list[str]:
    """Return the errors and warnings that are in neither the subtitle nor `headline`."""
    caveats = select_caveats(Comparison.of(results).caveats, headline=headline)
    lines = [str(caveat) for caveat in caveats if caveat.kind != "simulation"]
    if others := lines[MAX_WARNINGS:]:
        return [*lines[:MAX_WARNINGS], f"{format_count(len(others), 'more warning')}: see testbed report"]
    return lines


def format_paper_caption(results: Results | Comparison, finding: str, notes: Iterable[str] = ()) -> str:
    """Format a caption for a paper: the finding, notes, setup and warnings.

    Figures that show a score must explain in `notes` how replicas are evaluated.
    """
    comparison = Comparison.of(results)
    sentences, configs, scope = [finding, *notes], [comparison], ""
    if isinstance(comparison, SweepSetup):
        configs, sweep = comparison.configs, comparison.sweep
        varied = [_describe_axis(axis, values) for axis, values in sweep.axes.items() if len(values) > 1]
        sentences += [f"The configurations differ in {join_names(varied)}"] if varied else []
        scope = " of the first configuration" if len(configs) < len(sweep.configs) else ""
    if comparison.results.specs and not comparison.results.done.empty:
        setup = _describe_runs(configs)
        sentences += [
            f"Network{scope}: {setup.network}",
            f"Workload{scope}: {setup.workload}",
            f"Measured in {setup.engine}",
        ]
        sentences += map(capitalise, [setup.tuning, *setup.rules])
    problems = [caveat.text for caveat in select_caveats(comparison.caveats) if caveat.text not in finding]
    sentences += [
        capitalise(caveat.text) if not caveat.subject else caveat.text
        for caveat in select_caveats(comparison.caveats, ["note"])
    ]
    sentences += problems[:MAX_WARNINGS]
    if others := problems[MAX_WARNINGS:]:
        sentences.append(f"{format_count(len(others), 'more warning')} omitted")
    return " ".join(f"{sentence.strip().rstrip('.')}." for sentence in sentences if sentence.strip())


def format_footnote(comparison: Comparison, key: str, width: int) -> tuple[str, bool]:
    """Return a footnote for lines of about `width` characters, and whether it reports an error.

    It has the most severe problem in full, a count of the others, `key`, and the task if it fits on the last line.
    A problem that is longer than `MAX_FOOTNOTE_CHARS` is only counted.
    """
    configs = comparison.configs if isinstance(comparison, SweepSetup) else [comparison]
    runs = [run for item in configs for run in item.results.specs.values()]
    problems = [caveat for caveat in select_caveats(comparison.caveats) if caveat.kind != "simulation"]
    workloads = [run.workload for run in runs if not run.algorithm.programs]
    tasks = {f"{strip_directory(item.model)} on {strip_directory(item.data)}" for item in workloads}
    splits = {describe_partition(item.partition, item.partition_by) for item in workloads}
    task = ", ".join(text for texts in (tasks, splits) if len(texts) == 1 for text in texts)
    compares_bandwidths = isinstance(comparison, SweepSetup) and bool(comparison.sweep.bandwidth_curves)
    is_size_only = all(item.payload for item in workloads) and (compares_bandwidths or comparison.results.lacks_dataset)
    if is_size_only:
        task = " or ".join(dict.fromkeys(map(describe_model_size, workloads)))
    seeds = _count_seeds(configs)
    seeds = f"Simulated, {seeds}" if any(ENGINES[run.engine].simulated for run in runs) else seeds
    first = [problem.text for problem in problems[:1] if len(problem.text) <= MAX_FOOTNOTE_CHARS]
    num_others = len(problems) - len(first)
    rest = [f"{format_count(num_others, 'more warning' if first else 'warning')} in the caption"] if num_others else []
    options = [(key, f"{seeds}, {task}" if task else seeds), (key, seeds)]
    if is_size_only:  # the figure means nothing without the size
        options = options[:1]
    texts = [" ".join(f"{part}." for part in (*first, *rest, *option) if part) for option in options]
    text = min(texts, key=lambda text: len(textwrap.wrap(text, width)))
    return text, bool(problems) and problems[0].severity == "error"


def format_time_label(summary: Summary | SweepSummary) -> str:
    """Return the label of an axis of time to target, such as "Time to 92% accuracy (s)"."""
    metric = (summary if isinstance(summary, Summary) else summary.configs[0][1]).metric
    return f"Time to {re.sub('%', '% accuracy', summary.goal) if metric.is_percentage else summary.goal} (s)"


def format_axis(axis: str, values: Sequence[str]) -> tuple[str, list[str]]:
    """Return the label and the ticks of a matrix axis, such as "Bandwidth (Mbit/s)" and ["2", "1000"]."""
    name, unit, ticks = _split_axis(axis, values)
    return capitalise(name) + (f" ({unit})" if unit else ""), ticks


def format_axis_value(axis: str, value: str) -> str:
    """Describe one value of a matrix axis, such as "Bandwidth 2 Mbit/s"."""
    name = _split_axis(axis, [value])[0]
    label = format_label(value)
    if label.endswith(f" {name}"):  # as in "stock TCP"
        return capitalise(label)
    return f"{capitalise(name)} {label}"


def _split_axis(axis: str, values: Sequence[str]) -> tuple[str, str, list[str]]:
    """Return the quantity that an axis varies, the unit of its smallest value if it has one, and the ticks."""
    *path, key = axis.split(".")
    name = " ".join([*path, AXIS_NAMES.get(key, key)]).replace("_", " ")
    for kind in (RATE, DURATION, SIZE, PERCENTAGE, FLOP_RATE):
        with suppress(ValueError):
            numbers = [parse_quantity(value, kind) for value in values]
            unit = format_quantity(min(filter(None, numbers)), kind).split()[-1]
            ticks = [f"{number / parse_quantity(f'1 {unit}', kind):.6g}" for number in numbers]
            return "packet loss" if (key, kind) == ("loss", PERCENTAGE) else name, unit, ticks
    return name, "", [format_label(value) for value in values]


def _describe_axis(axis: str, values: Sequence[str]) -> str:
    """Describe a matrix axis, such as "bandwidth (2 to 200 Mbit/s)" or "partition (iid, skewed)"."""
    name, unit, ticks = _split_axis(axis, values)
    with suppress(ValueError):
        return (
            f"{name} ({min(ticks, key=float)} to {max(ticks, key=float)}{unit if unit == '%' else f' {unit}'.rstrip()})"
        )
    return f"{name} ({', '.join(ticks)})"
