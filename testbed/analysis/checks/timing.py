"""Caveats about the step times of runs without a dataset."""

from collections.abc import Iterator

from testbed.analysis.checks.checked import Checked, name_algorithms
from testbed.analysis.checks.lineup import describe_unknown_trait
from testbed.analysis.measures.cost.round_timing import MIN_ROUNDS, measure_rounds
from testbed.analysis.measures.validity.delivery import find_oversized
from testbed.analysis.measures.validity.stock_buffers import has_limited_path
from testbed.network.nccl import AWS_STREAMS
from testbed.record.annotations.scale_error import find_scale_caveats
from testbed.record.caveat import Caveat
from testbed.spec.gpu import Gpu
from testbed.spec.run import RunSpec
from testbed.spec.sections.profiles import load_builtin_profiles

MAX_DRIFT = 0.1


def check_timed_rounds(comparison: Checked) -> Iterator[Caveat]:
    """Find step times that are missing or unsteady, and message sizes that rest on assumed tensor shapes."""
    results = comparison.results
    done = set(results.done[["algorithm", "seed"]].itertuples(index=False, name=None))
    runs = {key: run for key, run in results.specs.items() if key in done and run.workload.parameters}
    if not runs:
        return
    measured = measure_rounds(results)
    has_one_seed = len({seed for _, seed in runs}) == 1
    missing = set()
    drifting = set()
    brief = set()
    shaped = set()
    for (label, seed), run in runs.items():
        if (label, seed) not in measured:
            missing.add(label)
        elif measured[label, seed].drift > MAX_DRIFT:
            drifting.add(label)
        elif has_one_seed and _is_brief_sample(run):
            brief.add(label)
        if run.algorithm.traits.shape_dependence == "dimensions":
            shaped.add(label)

    if labels := tuple(sorted(missing)):
        names = name_algorithms(comparison, *labels)
        text = f"No step time for {names}: a run stalled or completed fewer than {MIN_ROUNDS} rounds"
        yield Caveat("timing", "error", text, labels, "unless it stalled, increase horizon.time")
    if labels := tuple(sorted(drifting)):
        names = name_algorithms(comparison, *labels)
        text = f"The step time of {names} differs by over {MAX_DRIFT:.0%} between the halves of its measurement"
        action = "increase horizon.time"
        if results.horizon.rounds:
            action = f"set horizon.rounds to {4 * results.horizon.rounds}"
        yield Caveat("timing", "warning", text, labels, action)
    if labels := tuple(sorted(brief)):
        names = name_algorithms(comparison, *labels)
        text = f"The rounds of {names} may differ, so one short run can misjudge the step time and the traffic"
        yield Caveat("timing", "warning", text, labels, "set horizon.time to average over a longer period")
    if labels := tuple(sorted(shaped)):
        text = f"The message sizes of {name_algorithms(comparison, *labels)} assume the tensor shapes of a transformer"
        yield Caveat("payload", "note", text, labels)
    yield from _check_assumptions(next(iter(runs.values())))


def _check_assumptions(run: RunSpec) -> Iterator[Caveat]:
    """Find defaults that decide a plan's answer."""
    if run.tcp.send_buffer and run.tcp.streams == 1 and run.has_large_payload and has_limited_path(run):
        text = "Stock socket buffers limit each connection, and the algorithms use only one per peer"
        action = f'add "streams: {AWS_STREAMS}" to network.tcp, which is the default of NCCL on AWS and needs no root'
        yield Caveat("timing", "warning", text, action=action)
    gpu = run.compute.device
    if gpu and _is_built_in(gpu):
        text = (
            f"The step time assumes 6 FLOPs per parameter and token at {gpu.utilisation:.0%} of the GPU's peak, but "
            "published steps took 1.3 to 2.2 times as long"
        )
        yield Caveat("timing", "warning", text, action="set compute.utilisation to your model's MFU, or time a step")


def _is_built_in(gpu: Gpu) -> bool:
    """Return whether a GPU has the utilisation of a built-in profile, which is that of single operators."""
    profiles = load_builtin_profiles().values()
    return any(profile.gpu.to_gpu(profile.device) == gpu for profile in profiles if profile.gpu)


def _is_brief_sample(run: RunSpec) -> bool:
    """Return whether a run covers a fixed number of rounds that need not be alike."""
    return run.max_rounds is not None and not run.has_periodic_rounds and not run.algorithm.is_control


def check_scaling(comparison: Checked) -> Iterator[Caveat]:
    """Find timings that `workload.scale` may have distorted."""
    return find_scale_caveats(comparison.scale_errors)


def check_payload(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms whose message sizes did not match the payload model."""
    affected = []
    unknown = []
    for label, run in comparison.results.specs_by_label.items():
        workload = run.workload
        if not workload.payload or workload.payload_shapes or workload.parameters or run.algorithm.programs:
            continue
        dependence = run.algorithm.traits.shape_dependence
        if dependence is None:
            unknown.append(label)
        elif dependence != "none":
            affected.append(label)
    risk = "size messages by tensor shapes, which a payload in bytes lacks"
    yield from describe_unknown_trait(unknown, comparison.display_names, "shape_dependence", risk)
    if affected:
        subject = name_algorithms(comparison, *affected)
        text = f"Message sizes follow the trained model's tensor shapes, not the payload's ({subject})"
        yield Caveat("payload", "warning", text, tuple(affected), "run with a named payload model, such as resnet18")
    if factors := find_oversized(comparison.results):
        details = ", ".join(f"{name_algorithms(comparison, label)} {factor:.1f}x" for label, factor in factors.items())
        text = f"Compressed messages were larger than the payload model's ({details})"
        action = "increase workload.scale, train a smaller model, or use the sim engine"
        yield Caveat(
            "oversized", "warning", f"{text}, because the trained model's data does not fit", tuple(factors), action
        )
