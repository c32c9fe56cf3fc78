"""How an experiment's learning rates were chosen, in words, from the files that `testbed run` leaves beside them."""

from __future__ import annotations

from pathlib import Path

from testbed.record.json_file import read_json
from testbed.record.learning_rates import HOW, RATES
from testbed.record.results import Results


def tuned_in_words(results: Results) -> str:
    """For example "learning rates tuned on 10 % of the training data, held out"; empty where they were not tuned."""
    if results.runs.empty or not results.specs:
        return ""
    name = next(iter(results.specs.values())).experiment  # that of `results` may be that of a copy, or of a whole sweep
    own = Path(str(results.runs["path"].iloc[0])).parent.parent
    for folder in [own, own.parent] if "/" in name else [own]:
        rates = read_json(folder / RATES).get(name, {})
        if rates and all(rates.get(label) == run.workload.lr for (label, _), run in results.specs.items()):
            # Version 0.1.0 stored rates without saying how they were chosen.
            share = read_json(folder / HOW).get(name, {}).get("validation", 0.0)
            if not share:
                return "LEARNING RATES TUNED ON THE TEST SET, as version 0.1.0 did it"
            return f"learning rates tuned on {100 * share:g} % of the training data, held out"
    return ""
