"""The table of performance profiles, which compares algorithms across configurations."""

from testbed.analysis.sweep import SweepSummary, group_by_leader
from testbed.analysis.text.formatting import format_text_table
from testbed.tools.studies.performance_profile import MAX_RATIO, compute_profiles

PROFILE_RATIOS = (1.25, 2.0, MAX_RATIO)


def format_profile_table(sweep: SweepSummary) -> str:
    """Format the number of configurations in which each algorithm is close to the fastest, and its score."""
    sweep = sweep.with_display_names()
    leads, count = group_by_leader(sweep), len(sweep.configs)
    rows = [
        [
            label, str(profile.num_run), str(len(leads.get(label, ()))),
            *(str(round(count * profile.get_fraction(ratio))) for ratio in PROFILE_RATIOS),
            profile.format_score(),
        ]
        for label, profile in compute_profiles(sweep).items()
    ]  # fmt: skip
    within = (f"Within {ratio:g}x" for ratio in PROFILE_RATIOS)
    return format_text_table(["Algorithm", f"Ran in (of {count})", "Among the fastest", *within, "Score"], rows)
