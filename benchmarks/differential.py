"""Compare transfer times of random experiments on the virtual engine with the sim engine and with analytic bounds.

    python benchmarks/differential.py [--cases 200] [--first 0]

A case that disagrees by more than 2x is repeated with suspected causes removed. The discrepancy is explained if the
engines then agree. The exit code is 1 if a case fails or remains unexplained.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict, replace

import numpy as np
from checkpoint import Checkpoint, make_parser

from testbed.calibration.differential import Case, generate_case
from testbed.runner.differential import Measurement, measure_case

UNLIMITED_QUEUE = 2_000_000_000
"""Queue size in bytes that holds all traffic of a case."""
MIN_DURATION, DILATION = 0.01, 100
"""Duration in seconds below which a case is time-dilated to hide system call overhead, and the dilation factor."""


def list_controls(case: Case, measured: Measurement) -> Iterator[tuple[str, Case]]:
    """Yield each suspected cause of a disagreement, with a variant of the case that eliminates that cause."""
    if measured.virtual < measured.lower_bound or measured.sim < measured.lower_bound:
        return
    yield "queue overflow", replace(case, queue=UNLIMITED_QUEUE)
    if case.compute_ideal_time() < MIN_DURATION:
        dilated = replace(case, queue=UNLIMITED_QUEUE, rate=case.rate / DILATION, round_trip=case.round_trip * DILATION)
        yield "system-call time", dilated
    yield "CUBIC's slow-start exit", replace(case, queue=UNLIMITED_QUEUE, congestion="reno")


def measure(checkpoint: Checkpoint, case: Case, label: str) -> Measurement:
    """Measure a case or load its cached result, and print its row."""
    result = Measurement(**checkpoint.get(repr(case), lambda: asdict(measure_case(case))))
    times = "".join(f"{time:11.4g}" for time in (result.virtual, result.sim, result.lower_bound, result.ideal))
    print(f"{label:66}{times}{result.drops:8}  {', '.join(result.list_disagreements())}", flush=True)
    return result


def main() -> None:
    """Run all cases and print a summary."""
    parser = make_parser(__doc__, "differential")
    parser.add_argument("--cases", type=int, default=200)
    parser.add_argument("--first", type=int, default=0, help="seed of the first case")
    args = parser.parse_args()
    checkpoint, verdicts, ratios = Checkpoint(args.output, args.budget), Counter[str](), []
    print(f"{'case (times in seconds)':66}{'virtual':>11}{'sim':>11}{'bound':>11}{'ideal TCP':>11}{'drops':>8}")
    for case in map(generate_case, range(args.first, args.first + args.cases)):
        label = (
            f"{case.seed:3} {case.topology} of {case.workers}, {case.pattern}, {case.rate / 1e6:g} Mbit/s, "
            f"{case.round_trip * 1e3:g} ms, {case.size / 1e6:g} MB"
        )
        try:
            result = measure(checkpoint, case, label)
            ratios.append(max(result.virtual / result.sim, result.sim / result.virtual))
            causes = (
                cause
                for cause, control in list_controls(case, result)
                if not measure(checkpoint, control, f"      without {cause}").list_disagreements()
            )
            verdicts[next(causes, "unexplained") if result.list_disagreements() else "agree"] += 1
        except RuntimeError as error:
            print(f"{label} FAILED: {str(error).splitlines()[0]}", flush=True)
            verdicts["failed"] += 1
    print("; ".join(f"{verdict}: {count}" for verdict, count in verdicts.most_common()))
    if ratios:
        median, p90, worst = np.quantile(ratios, [0.5, 0.9, 1])
        print(f"ratio between the engines: median {median:.2f}, 90th percentile {p90:.2f}, maximum {worst:.1f}")
    raise SystemExit(int(bool(verdicts["failed"] or verdicts["unexplained"])))


if __name__ == "__main__":
    main()
