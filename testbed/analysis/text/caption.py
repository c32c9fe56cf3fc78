"""What a figure shows, in words: the network, the workload, the seeds, the engine, and what went wrong."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from itertools import combinations

from testbed.analysis.measures.payload_caveats import list_payload_warnings
from testbed.analysis.measures.run_status import outcome
from testbed.analysis.measures.sanity_checks import undelivered_in_words
from testbed.analysis.measures.sim_caveats import omissions, truth_in_words
from testbed.analysis.measures.timing_caveats import collect_scale_errors
from testbed.analysis.text.costs import format_throughputs
from testbed.analysis.text.events import LOSS, events_in_words
from testbed.analysis.text.tuning import tuned_in_words
from testbed.analysis.text.workload import learning_in_words, stand_in_in_words
from testbed.network.model import Channel, Network, Tcp
from testbed.network.routes import round_trip
from testbed.network.scaling import scaled_event, scaled_network
from testbed.record.results import Results
from testbed.record.scale_error import format_scale_warning
from testbed.record.tables import MEAN
from testbed.spec.horizon import CONSENSUS, SCORES
from testbed.spec.run import Compute, RunSpec

ENGINES = {
    "virtual": "virtual time: emulated network, Linux TCP",
    "sim": "SIMULATED: flow-level model of the network",
    "live": "wall-clock time: emulated network, Linux TCP",
}
UNITS = ((1e12, "Tbit/s"), (1e9, "Gbit/s"), (1e6, "Mbit/s"), (1e3, "kbit/s"), (1.0, "bit/s"))


def network_in_words(network: Network, left_out: Collection[str] = ()) -> str:
    """For example "8 workers, star, 10-100 Mbit/s, RTT to the server 20-200 ms".

    Settings that a model has `left_out` are not named. Rates are those of single links, round trips those between the
    server and the workers, or between workers. Where there are no links between sites, the hosts' own links to the
    site's router count.
    """
    workers = len(network.workers)
    words, ends = [f"{workers} worker{'s' if workers != 1 else ''}", network.name], ""
    if network.links:
        channels = [channel for link in network.links for channel in (link.forward, link.backward)]
        trips = _trips(network)
        ends = " to the server" if trips and network.server is not None else ""
        trips = trips or [link.round_trip for link in network.links]
    else:
        channels = [site.lan for site in network.sites]
        trips = [2 * site.lan.delay for site in network.sites]
    words += _rates(channels)
    if any(trips):
        words.append(f"RTT{ends} {span(1e3 * trip for trip in trips)} ms")
    losses = [100 * channel.loss for channel in channels]
    if any(losses) and LOSS not in left_out:
        words.append(f"loss {span(losses)} %")
    return ", ".join(words)


def _trips(network: Network) -> list[float]:
    """Round-trip times in seconds between the server's site and the workers', or else between all workers' sites."""
    first = {network.site_of(worker).name: worker for worker in network.workers}
    if network.server is not None:
        ends = [(network.server, worker) for worker in first.values()]
    else:
        ends = list(combinations(first.values(), 2))
    return [round_trip(network, a, b) for a, b in ends if network.site_of(a) != network.site_of(b)]


def _rates(channels: Iterable[Channel]) -> list[str]:
    """The range of the rates, in the largest unit in which the slowest is at least 1."""
    rates = [channel.rate for channel in channels if channel.rate is not None]
    if not rates:
        return []
    size, unit = unit_of(min(rates))
    return [f"{span(rate / size for rate in rates)} {unit}"]


def unit_of(rate: float) -> tuple[float, str]:
    """Return the largest unit in which `rate` is at least 1: its size in bit/s, and its name."""
    return next((size, unit) for size, unit in UNITS if round(rate) >= size or size == 1.0)


def span(values: Iterable[float]) -> str:
    """Return the range of values, "10-100", or "10" if all are the same; three digits."""
    ends = list(values)
    low, high = _short(min(ends)), _short(max(ends))
    return low if low == high else f"{low}\N{EN DASH}{high}"


def _short(value: float) -> str:
    """Three digits, never with an exponent."""
    return f"{value:.0f}" if abs(value) >= 100 else f"{value:.3g}"


def compute_in_words(compute: Compute) -> str:
    """For example "modelled compute 40 ms/step, slowdown 1-3x, lognormal jitter, stragglers 5x"."""
    if compute.measured:
        words = "compute time MEASURED during the run, so not reproducible"
    elif not compute.step:
        words = "no time charged for computing"
    else:
        words = f"modelled compute {_short(1e3 * compute.step)} ms/step"
    notes = [compute.profile] if compute.profile else []
    notes += [f"{_short(1e3 * compute.base)} ms for any batch size"] if compute.base else []
    if notes:
        words += f" ({'; '.join(notes)})"
    if any(factor != 1 for factor in compute.slowdown):
        words += f", slowdown {span(compute.slowdown)}x"
    if compute.jitter.kind != "none":
        words += f", {compute.jitter.kind.replace('trace', 'traced')} jitter"
    if compute.stragglers:
        words += f", stragglers {_short(compute.stragglers.slow)}x"
    if changing := len({change.rank for change in compute.changes}):
        words += f", {changing} worker{'s' if changing != 1 else ''} changing speed"
    return ", ".join([words, *format_throughputs(compute)])


def tcp_in_words(tcp: Tcp) -> str:
    """For example "cubic, slow start after idle, 4 streams"."""
    streams = f", {tcp.streams} streams" if tcp.streams > 1 else ""
    return f"{tcp.congestion}, {'' if tcp.slow_start_after_idle else 'no '}slow start after idle{streams}"


def format_buffers(run: RunSpec) -> str:
    """Describe a run's socket buffers, at full size if the run is scaled."""
    if run.engine == "sim":
        return "unlimited buffers"
    if run.tcp.buffer is None:
        return "buffers sized for the path"
    if run.tcp.send_buffer is not None:
        return "stock Linux buffers"
    return f"{_short(run.tcp.buffer / run.workload.scale / 1e6)} MB buffers"


def seeds_in_words(seeds: Iterable[int]) -> str:
    """For example "seed 1", "seeds 1-3", "seeds 1, 4, 9"."""
    distinct = sorted(set(seeds))
    if len(distinct) == 1:
        return f"seed {distinct[0]}"
    if len(distinct) > 2 and distinct == list(range(distinct[0], distinct[-1] + 1)):
        return f"seeds {distinct[0]}\N{EN DASH}{distinct[-1]}"
    return "seeds " + ", ".join(str(seed) for seed in distinct)


def subtitle(results: Results) -> list[str]:
    """Return the lines under a figure's title: what was run, how time was kept, and how accurate simulated times are.

    Taken from the first run's spec: runs of one experiment share network, workload and engine.
    """
    if not results.specs or results.done.empty:
        return [results.experiment]
    run: RunSpec = next(iter(results.specs.values()))
    left_out = omissions(results)
    whole = 1 / run.workload.scale  # back to the rates of the experiment's file
    network = scaled_network(run.network, whole)
    events = events_in_words([scaled_event(event, whole) for event in run.events], run.traffic, left_out)
    rates = {label: spec.workload.lr for (label, _), spec in results.specs.items() if not spec.algorithm.programs}
    learning = f"{learning_in_words(run.workload, rates)}, " if rates else ""  # programs bring their own
    tcp = f"{tcp_in_words(run.tcp)}, {format_buffers(run)}"
    lines = [
        f"{results.experiment}: {network_in_words(network, left_out)}{f', {events}' if events else ''}",
        f"{learning}{seeds_in_words(results.done['seed'])}",
        f"{ENGINES.get(run.engine, run.engine)} ({tcp}), {compute_in_words(run.compute)}",
    ]
    gpu = "gradients from a GPU: repeated runs may differ in the last digits" if run.torch.device != "cpu" else ""
    early = "runs end once they have reached the experiment's target" if run.ends_at_target else ""
    if run.horizon.sustain > 1:
        early = f"the target must hold for {run.horizon.sustain} consecutive evaluations" + "; runs end then" * bool(
            early
        )
    rounds = f"runs end after round {run.last_round}" if run.last_round else ""
    notes = (stand_in_in_words(run.workload), tuned_in_words(results), replicas_in_words(results))
    containers = "each worker runs in a container" if run.container and not results.done["degraded"].any() else ""
    samples = f"runs end after {run.last_sample:,} samples" if run.last_sample else ""
    optional = (*notes, gpu, containers, early, rounds, samples, truth_in_words(results))
    return [f"{lines[0]}; {lines[1]}", lines[2], *filter(None, optional)]


def replicas_in_words(results: Results) -> str:
    """Name the algorithms whose curve is a mean over workers, because no single node holds the model; or ""."""
    trained = results.metrics[results.metrics["version"] > 0]
    replicas = [str(label) for label in trained["algorithm"][trained["node"] == MEAN].unique()]
    rest = trained[~trained["algorithm"].isin(replicas)].groupby("algorithm", sort=False)["node"].nunique()
    several = [str(label) for label in rest.index[rest > 1]]
    score = SCORES[results.horizon.score if results.specs else CONSENSUS]
    notes = [f"{', '.join(replicas)}: {score}"] if replicas else []
    notes += [f"{', '.join(several)}: mean score of the workers' own models"] if several else []
    return "; ".join(notes)


def warnings(results: Results) -> list[str]:
    """Return warnings about runs that a figure leaves out or that were degraded, a line each."""
    lines = []
    if len(results.lost):
        named = [
            f"{run.algorithm} seed {run.seed} ({outcome(str(run.state), str(run.reason))[0]})"
            for run in results.lost.itertuples()
        ]
        lines.append(f"Not shown: {len(named)} of {len(results.runs)} runs: {_shortened(named)}")
    degraded = [f"{run.algorithm} seed {run.seed}" for run in results.done.itertuples() if run.degraded]
    silent = sorted(set(results.done["algorithm"]) - set(results.metrics["algorithm"]))
    if silent:
        lines.append(f"No evaluated model: {_shortened(silent)}")
    if undelivered := undelivered_in_words(results):
        lines.append(undelivered)
    if degraded:
        lines.append(f"Degraded, but shown: {_shortened(degraded)}")
    if scaling := format_scale_warning(collect_scale_errors(results)):
        lines.append(scaling)
    lines += [line for line in list_payload_warnings(results) if line not in results.unlike]
    return [*lines, *results.unlike]


def _shortened(names: list[str], most: int = 4) -> str:
    return ", ".join(names[:most]) + (f" and {len(names) - most} more" if len(names) > most else "")


def paper_caption(results: Results, finding: str, notes: Iterable[str] = ()) -> str:
    """Return a figure's caption as sentences: what it shows, how to read it, what was run, and warnings.

    How replicas are evaluated is left to the `notes` of figures that show a score.
    """
    without_models = replace(results, metrics=results.metrics.iloc[:0])
    setup = "; ".join(line.rstrip(".") for line in subtitle(without_models))
    sentences = [finding, *notes, f"Experiment {setup}", *warnings(results)]
    return " ".join(f"{sentence.strip().rstrip('.')}." for sentence in sentences if sentence.strip())
