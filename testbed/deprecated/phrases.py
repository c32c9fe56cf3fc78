"""The functions that described settings in short forms. They return the phrases of the paper and the report."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from testbed.analysis.comparison import Comparison
from testbed.analysis.report.settings import list_settings
from testbed.analysis.text.caption import describe_replica_scores, get_first_run, list_rules, list_unscaled_networks
from testbed.analysis.text.costs import get_throughputs
from testbed.analysis.text.environment import describe_limits, list_link_phrases, list_tcp_options
from testbed.analysis.text.events import LOSS
from testbed.analysis.text.phrases.merging import merge_phrases
from testbed.analysis.text.phrases.settings import list_compute_phrases, state_changes, state_events, state_failures
from testbed.analysis.text.workload import list_learning_rates, list_optimiser_phrases
from testbed.listing import join_names
from testbed.network.dynamics import Event
from testbed.network.model import Network, Tcp
from testbed.network.traffic import Traffic
from testbed.record.caveat import select_caption_notes
from testbed.record.results import Results
from testbed.spec.run import Compute, Workload
from testbed.spec.throughput import format_throughput


def format_subtitle(results: Results | Comparison, *, scores: bool = True, caveats: bool = True) -> list[str]:
    """Return the report's setup as the subtitle lines of a figure."""
    comparison = Comparison.of(results)
    results = comparison.results
    if not results.specs or results.done.empty:
        return [results.experiment]
    rows = list_settings(comparison)
    setup = "; ".join([*rows["Network"], *rows["Failures"], *rows["Workload"], *rows["Seeds"]])
    engine = "; ".join(rows[heading][0] for heading in ("Engine", "TCP", "Compute"))
    lines = [f"{results.experiment}: {setup}", engine, *rows["Tuning"], *list_rules([results])]
    if scores:
        lines.append(describe_replica_scores(results))
    if caveats:
        notes = select_caption_notes(comparison.caveats)
        lines += [str(caveat) for caveat in comparison.caveats if caveat in notes or caveat.kind == "simulation"]
    return list(filter(None, lines))


def list_network_settings(configs: Sequence[Results], ignored: Collection[str]) -> list[str]:
    """Describe the links, limits, events and failures of one or more configurations."""
    networks = list_unscaled_networks(map(get_first_run, configs))
    limits = merge_phrases(describe_limits(network, ignored) for network in networks)
    changes = merge_phrases(state_events(get_first_run(item), ignored) + state_failures(item) for item in configs)
    return [*list_link_phrases(networks, ignored), *limits, *changes]


def list_link_ranges(*networks: Network, ignored: Collection[str] = (LOSS,)) -> list[str]:
    """Describe the ranges of bandwidth, RTT and packet loss."""
    return list_link_phrases(networks, ignored)


def describe_events(events: Sequence[Event], traffic: Sequence[Traffic] = (), ignored: Collection[str] = ()) -> str:
    """Describe events and cross traffic in one line."""
    return "; ".join(state_changes(events, traffic, ignored))


def describe_failures(results: Results) -> str:
    """Describe the outages of hosts in one line."""
    return ", ".join(state_failures(results))


def describe_compute(compute: Compute) -> str:
    """Describe the speed of the workers in one line."""
    return join_names(list_compute_phrases(compute))


def describe_tcp(tcp: Tcp) -> str:
    """Describe the TCP settings other than the buffers."""
    return ", ".join([tcp.congestion, *list_tcp_options(tcp)])


def format_throughputs(compute: Compute) -> list[str]:
    """Return a phrase for each throughput that is set."""
    return [f"{name} {format_throughput(rate)}" for name, rate in get_throughputs(compute).items()]


def format_learning_rates(workload: Workload, rates: Mapping[str, float]) -> str:
    """Format learning rates, such as "lr 0.1 (ssgd, fedavg), 0.05 (nbsync)"."""
    return f"lr {', '.join(list_learning_rates(workload, rates))}"


def describe_optimiser(workload: Workload, rates: Mapping[str, float], loader_split: bool) -> str:
    """Describe the batch size, the optimiser and any validation data."""
    return join_names(list_optimiser_phrases(workload, rates, loader_split))
