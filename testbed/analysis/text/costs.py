"""Descriptions of the modelled cost of compression and aggregation."""

from dataclasses import asdict

from testbed.record.results import Results
from testbed.spec.run import Compute


def get_throughputs(compute: Compute) -> dict[str, float]:
    """Return the throughputs that are set, by operation. Equal ones for all methods of compression count as one."""
    rates = asdict(compute.compression)
    if len(set(rates.values())) == 1:
        rates = {"compression": compute.compression.top_k}
    rates["aggregation"] = compute.aggregation
    return {name: rate for name, rate in rates.items() if rate}


def describe_zero_costs(results: Results) -> list[str]:
    """Return a line listing the operations that are modelled as taking no time, if any."""
    compute = next((run.compute for run in results.specs.values() if not run.algorithm.programs), None)
    if compute is None:
        return []
    rates, free = asdict(compute.compression), {}
    if methods := [method for method, rate in rates.items() if rate is None]:
        free["compute.compression"] = "compression" + (f" ({', '.join(methods)})" if any(rates.values()) else "")
    if compute.aggregation is None:
        free["compute.aggregation"] = "aggregation"
    return [f"zero time is charged for {' and '.join(free.values())} (see {' and '.join(free)})"] if free else []
