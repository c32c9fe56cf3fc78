"""Compare transfer times of random experiments on the virtual engine with the sim engine and with analytic bounds.

    python benchmarks/differential.py [--cases 200] [--first 0] [--sensitivity] [--model flow]

A case that disagrees by more than 2x is repeated with suspected causes removed. The discrepancy is explained if the
engines then agree. The exit code is 1 if a case fails or remains unexplained. With the flow model, which is
known to differ that much, no case is repeated.

--sensitivity repeats each case that drops packets on the virtual engine, with links that are 0.1% faster. The change in
its time shows how closely any model can be expected to predict it.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import asdict, replace

import numpy as np
from checkpoint import Checkpoint, make_parser

from tests.support.differential import Case, generate_case
from tests.support.differential_runs import Measurement, measure_case

UNLIMITED_QUEUE = 2_000_000_000
"""Queue size in bytes that holds all traffic of a case."""
MIN_DURATION, DILATION = 0.01, 100
"""Duration in seconds below which a case is time-dilated to hide system call overhead, and the dilation factor."""
PERTURBATION = 1.001
"""Factor by which --sensitivity changes the link rate."""


def list_controls(case: Case, measured: Measurement) -> Iterator[tuple[str, Case]]:
    """Yield each suspected cause of a disagreement, with a variant of the case that eliminates that cause."""
    if measured.virtual < measured.lower_bound or measured.sim < measured.lower_bound:
        return
    yield "queue overflow", replace(case, queue=UNLIMITED_QUEUE)
    if case.compute_ideal_time() < MIN_DURATION:
        dilated = replace(case, queue=UNLIMITED_QUEUE, rate=case.rate / DILATION, round_trip=case.round_trip * DILATION)
        yield "system-call time", dilated
    yield "CUBIC's slow-start exit", replace(case, queue=UNLIMITED_QUEUE, congestion="reno")


def measure(checkpoint: Checkpoint, case: Case, label: str, model: str) -> Measurement:
    """Measure a case or load its cached result, and print its row."""
    key = repr(case) if model == "packet" else f"{case!r} {model}"
    result = Measurement(**checkpoint.get(key, lambda: asdict(measure_case(case, model))))
    times = "".join(f"{time:11.4g}" for time in (result.virtual, result.sim, result.lower_bound, result.ideal))
    print(f"{label:66}{times}{result.drops:8}  {', '.join(result.list_disagreements())}", flush=True)
    return result


def main() -> None:
    """Run all cases and print a summary."""
    parser = make_parser(__doc__, "differential")
    parser.add_argument("--cases", type=int, default=200)
    parser.add_argument("--first", type=int, default=0, help="seed of the first case")
    parser.add_argument("--sensitivity", action="store_true", help="also compare the virtual engine with itself")
    parser.add_argument("--model", default="packet", choices=["packet", "flow"], help="the simulator's model")
    args = parser.parse_args()
    checkpoint, verdicts = Checkpoint(args.output, args.budget), Counter[str]()
    errors: dict[str, list[float]] = defaultdict(list)
    print(f"{'case (times in seconds)':66}{'virtual':>11}{'sim':>11}{'bound':>11}{'ideal TCP':>11}{'drops':>8}")
    for case in map(generate_case, range(args.first, args.first + args.cases)):
        label = (
            f"{case.seed:3} {case.topology} of {case.workers}, {case.pattern}, {case.rate / 1e6:g} Mbit/s, "
            f"{case.round_trip * 1e3:g} ms, {case.size / 1e6:g} MB"
        )
        try:
            result = measure(checkpoint, case, label, args.model)
            for group in ("all cases", "cases with drops" if result.drops else "cases without drops"):
                errors[f"sim, {group}"].append(abs(result.sim / result.virtual - 1))
            if args.sensitivity and result.drops:
                perturbed = replace(case, rate=case.rate * PERTURBATION)
                faster = measure(checkpoint, perturbed, "      0.1% faster", args.model)
                errors["virtual 0.1% faster, cases with drops"].append(abs(faster.virtual / result.virtual - 1))
            if args.model == "flow":
                verdicts["disagree" if result.list_disagreements() else "agree"] += 1
                continue
            causes = (
                cause
                for cause, control in list_controls(case, result)
                if not measure(checkpoint, control, f"      without {cause}", args.model).list_disagreements()
            )
            verdicts[next(causes, "unexplained") if result.list_disagreements() else "agree"] += 1
        except RuntimeError as error:
            print(f"{label} FAILED: {str(error).splitlines()[0]}", flush=True)
            verdicts["failed"] += 1
    print("; ".join(f"{verdict}: {count}" for verdict, count in verdicts.most_common()))
    for label, values in sorted(errors.items()):
        median, p95, worst = np.quantile(values, [0.5, 0.95, 1])
        print(f"{label} ({len(values)}): median error {median:.1%}, 95th percentile {p95:.1%}, maximum {worst:.0%}")
    raise SystemExit(int(bool(verdicts["failed"] or verdicts["unexplained"])))


if __name__ == "__main__":
    main()
