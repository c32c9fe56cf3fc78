"""The mean step of plans and of timing-only programs."""

from dataclasses import replace

from testbed.analysis.measures.cost.ddp_estimate import estimate_ddp, resembles_ddp
from testbed.analysis.measures.cost.round_timing import measure_rounds
from testbed.record.host_usage import TIMING_NOTES, StepTiming
from testbed.record.results import Results


def read_timings(results: Results) -> dict[tuple[str, int], StepTiming]:
    """Return the mean step of each run that only times steps, by label and seed."""
    keys = [key for key, run in results.specs.items() if run.algorithm.is_timing_only]
    timings = {}
    for key, rounds in measure_rounds(results).items():
        timings[key] = rounds.step
        if resembles_ddp(results.specs[key], rounds.step):
            timings[key] = replace(rounds.step, ddp=estimate_ddp(results.specs[key]))
    for key in keys:
        rows = results.read_rows("notes", key)
        if len(rows := rows[rows["name"].isin(TIMING_NOTES.values())]):
            by_name = dict(zip(rows["name"], rows["value"], strict=True))
            values = {field: by_name[name] for field, name in TIMING_NOTES.items()}
            timings[key] = StepTiming(steps=int(values.pop("steps")), port=rows["peer"].iloc[0], **values)
    return timings
