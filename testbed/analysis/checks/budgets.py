"""Check that final scores follow equal budgets, if they rank the algorithms."""

from collections.abc import Iterator, Mapping

from testbed.analysis.checks.checked import Checked
from testbed.analysis.checks.evaluations import MAX_ROUND_RATIO, count_round_samples
from testbed.analysis.measures.curves import RUN_KEY
from testbed.analysis.measures.run_times import group_by_limit
from testbed.analysis.quantities import format_factor
from testbed.listing import join_names, list_names
from testbed.record.caveat import Caveat

TIME, ROUNDS = "horizon.time", "horizon.rounds"
REPLACE_ROUNDS = f"replace {ROUNDS} with horizon.epochs or {TIME}"


def check_budgets(comparison: Checked) -> Iterator[Caveat]:
    """Find runs that different limits ended, or that one limit on rounds or samples gave very different work."""
    results = comparison.results
    if len(results.algorithms) < 2 or results.done.empty or results.horizon.has_target:
        return
    by_limit = group_by_limit(results, comparison.incidents)
    labels = tuple(dict.fromkeys(label for own in by_limit.values() for label in own))
    if ROUNDS in by_limit and (caveat := _find_unlike_rounds(comparison, labels)):
        yield caveat
    elif len(by_limit) > 1:
        yield Caveat("limit", "warning", _describe_limits(comparison, by_limit), labels, _advise_one_limit(by_limit))
    elif ROUNDS in by_limit:
        if excess := _describe_excess(comparison, count_round_samples(results), labels):
            text = f"The algorithms' rounds differ in length: {excess}"
            yield Caveat("limit", "warning", text, labels, REPLACE_ROUNDS)
    elif results.horizon.samples_key in by_limit:
        key = results.horizon.samples_key
        samples = results.metrics.groupby(RUN_KEY)["samples"].max().groupby("algorithm").mean()
        if excess := _describe_excess(comparison, {str(label): mean for label, mean in samples.items()}, labels):
            yield Caveat("limit", "warning", f"{key} is too short for the rounds: {excess}", labels, "raise it")


def _find_unlike_rounds(comparison: Checked, labels: tuple[str, ...]) -> Caveat | None:
    """Return a caveat, which leaves the verdict undecided, if only some ranked algorithms have common rounds."""
    entries = {label: comparison.results.specs_by_label[label].algorithm for label in labels}
    ranked = tuple(label for label, entry in entries.items() if not entry.is_control)
    names = comparison.display_names
    common = [names[label] for label in ranked if entries[label].traits.has_common_rounds]
    others = [names[label] for label in ranked if not entries[label].traits.has_common_rounds]
    if not common or not others:
        return None
    text = f"The workers have common rounds in {list_names(common)}, but not in {list_names(others)}"
    return Caveat("unlike rounds", "warning", text, ranked, REPLACE_ROUNDS)


def _describe_limits(comparison: Checked, by_limit: Mapping[str, list[str]]) -> str:
    names = comparison.display_names
    clauses = [f"{key} for {list_names([names[label] for label in labels])}" for key, labels in by_limit.items()]
    return f"The final scores are not comparable, because different limits ended the runs: {'; '.join(clauses)}"


def _advise_one_limit(by_limit: Mapping[str, list[str]]) -> str:
    others = join_names([key for key in by_limit if key != TIME])
    if TIME in by_limit:  # some settings require it
        return f"raise {TIME}, or remove {others}"
    return f"keep only one of {others}"


def _describe_excess(comparison: Checked, samples: Mapping[str, float], labels: tuple[str, ...]) -> str:
    """Compare the algorithms with the most and the fewest samples, or return "" if they are close enough."""
    trained = sorted((label for label in labels if samples.get(label)), key=samples.__getitem__)
    if not trained:
        return ""
    fewest, most = trained[0], trained[-1]
    ratio = samples[most] / samples[fewest]
    if ratio <= MAX_ROUND_RATIO:
        return ""
    names = comparison.display_names
    return f"{names[most]} processes {format_factor(ratio)} as many samples as {names[fewest]}"
