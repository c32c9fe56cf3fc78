"""What lets a stalled run continue without the nodes that it waited for."""

from collections.abc import Mapping

from testbed.analysis.measures.failures.resilience import Incidents
from testbed.analysis.measures.failures.stalls import Stall
from testbed.record.results import Results
from testbed.spec.run import RunSpec
from testbed.spec.traits import accepts_quorum

MANUAL = "docs/failures.md#stalled-runs"


def find_stall_remedies(results: Results, incidents: Mapping[str, Incidents]) -> dict[str, str]:
    """Return the action for the first complete stall of each algorithm, by label. It is empty if none is known."""
    remedies = {}
    for label, entry in incidents.items():
        if entry.stalls:
            seed, stall = min(entry.stalls.items(), key=lambda item: item[1].time)
            remedies[label] = _suggest_remedy(results.specs[label, seed], stall)
    return remedies


def _suggest_remedy(run: RunSpec, stall: Stall) -> str:
    algorithm = run.algorithm
    workers = run.network.workers
    num_survivors = sum(not run.has_outage(worker, stall.time, stall.time) for worker in workers)
    if algorithm.programs or not num_survivors or not set(stall.waiting_for) <= set(workers):
        return ""  # nothing replaces a server, or all workers
    if run.network.server in stall.waiting_for:
        return ""

    quorum = algorithm.hyper.get("quorum")
    if isinstance(quorum, int) and quorum > num_survivors:
        return f'lower "quorum" to at most {num_survivors}, the number of workers that were left'
    if not algorithm.builtin:
        return _suggest_code_change(run, stall)
    if quorum is not None or algorithm.hyper.get("timeout") is not None:
        return ""
    if accepts_quorum(algorithm.builtin, algorithm.hyper):
        return 'to continue without lost workers, add "quorum: 1" to the algorithm\'s entry'
    return "for algorithms that continue without lost workers, see docs/failures.md#what-the-algorithms-tolerate"


def _suggest_code_change(run: RunSpec, stall: Stall) -> str:
    outages = [outage for worker in stall.waiting_for for outage in run.get_outages(worker)]
    if any(outage.time == 0 and outage.end > stall.time for outage in outages):
        cause = "at first, node.live_workers includes workers that have not joined"
        return f'{cause}, so call "await node.sleep(1)" and then wait only for those that it lists ({MANUAL})'
    return f"catch PeerLostError, or wait only for a quorum of the workers ({MANUAL})"
