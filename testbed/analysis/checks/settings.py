"""Caveats that follow from the settings of an experiment."""

from collections.abc import Iterator

from testbed.analysis.checks.checked import Checked
from testbed.analysis.text.workload import describe_payload
from testbed.network.unused_features import iter_unused_features
from testbed.record.caveat import Caveat


def check_settings(comparison: Checked) -> Iterator[Caveat]:
    """Report the settings that limit what the results mean. All runs share them."""
    if (run := next(iter(comparison.results.specs.values()), None)) is None:
        return
    for problem, action in iter_unused_features(run.network, run.tcp):
        yield Caveat("unused", "warning", problem, action=action)
    if text := describe_payload(run.workload):
        yield Caveat("stand-in", "note", text)
    if run.compute.measured:
        yield Caveat(
            "measured", "note", "Compute times were measured on this machine, so these runs are not reproducible"
        )
    if run.torch.device != "cpu":
        text = "Gradients were computed on a GPU, so repeating a seed can change its scores and its time to target"
        yield Caveat("gpu", "note", text)


def check_stored(comparison: Checked) -> Iterator[Caveat]:
    """Report what the checks of the settings stored, unless it concerns only algorithms that are not compared."""
    results = comparison.results
    labels = {run.algorithm.label for run in results.specs.values()}
    for caveat in results.settings_caveats:
        if not caveat.subject or labels.intersection(caveat.subject):
            yield caveat
