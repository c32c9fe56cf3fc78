"""The trials that tuned an experiment, and a description of them."""

import csv
import json
import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.listing import join_names
from testbed.record.annotations.learning_rates import RATES_FILE, SPACES_KEY, TRIALS_FILE, TUNING_FILE
from testbed.record.annotations.search_edges import Edge, read_edges
from testbed.record.json_file import read_json
from testbed.record.results import Results
from testbed.record.run_dir import RunDir
from testbed.spec.metric import METRICS, Metric
from testbed.spec.run import RunSpec
from testbed.spec.sections.tune import EFFECTIVE_LR, LR, MOMENTUM
from testbed.spec.serialisation import serialise
from testbed.spec.shown_settings import get_shown_overrides


@dataclass(frozen=True)
class Trial:
    """A row of the table of trials."""

    number: int
    settings: Mapping[str, Any]
    time: float
    """Seconds to the target; infinite if it was not reached within `time_limit`."""
    time_limit: float
    score: float | None
    """Final score; None if training diverged."""
    selected: bool
    tail_score: float | None = None
    """Mean score at the end of the curve; None if training diverged, or if the search compared final scores."""
    repeat_time: float | None = None
    """Seconds to the target with the second seed; None if the trial was not repeated."""
    repeat_tail_score: float | None = None
    """The `tail_score` with the second seed."""


def _parse_trial(number: int, row: Mapping[str, str]) -> Trial:
    def read_score(column: str) -> float | None:
        return float(row[column]) if row.get(column) else None

    return Trial(
        number=number,
        settings=dict(json.loads(row["settings"])),
        time=float(row["time"] or math.inf),
        time_limit=float(row["time_limit"]),
        score=read_score("score"),
        selected=row["selected"] == "True",
        tail_score=read_score("tail_score"),
        repeat_time=float(row["repeat_time"] or math.inf) if row.get("repeat_seed") else None,
        repeat_tail_score=read_score("repeat_tail_score"),
    )


def read_trials(results: Results) -> dict[str, list[Trial]]:
    """Return each algorithm's trials. They are omitted if unreadable, or if its runs do not use the selected one."""
    trials = _read_all_trials(results)
    selected = _get_selected(trials)
    for (label, _), run in results.specs.items():
        if _diff_settings(run, selected.get(label, {})):
            trials.pop(label, None)
    if trials and not _read_settings(results).get("finalists"):  # only eliminated algorithms have trials but no runs
        return {label: own for label, own in trials.items() if label in results.algorithms}
    return trials


def read_trial_metric(results: Results) -> Metric:
    """Return the metric that scored the trials. The results may since have been given another target."""
    name, root = _locate_tuning(results)
    with suppress(OSError, ValueError, KeyError, csv.Error), (root / TRIALS_FILE).open(encoding="utf-8") as file:
        for row in csv.DictReader(file):
            paths = (root.parent / row["directory"]).glob("seed=*") if row["experiment"] == name else ()
            for path in paths:
                if run := RunDir(path).spec.read():
                    return METRICS[run.horizon.metric]
    return METRICS[results.horizon.metric]


def _read_settings(results: Results) -> dict[str, Any]:
    name, root = _locate_tuning(results)
    settings = read_json(root / TUNING_FILE).get(name)
    return settings if isinstance(settings, dict) else {}


def read_searched_values(results: Results) -> dict[str, dict[str, str]]:
    """Describe the searched values by label and setting. Earlier versions stored only the values that were tried."""
    searched = {}
    for label, trials in read_trials(results).items():
        space = _read_settings(results).get(SPACES_KEY, {}).get(label)
        if space is None:
            space = {key: format_choices([trial.settings.get(key) for trial in trials]) for key in trials[0].settings}
        searched[label] = space
    return searched


def list_rate_keys(results: Results) -> list[str]:
    """Return the keys of the experiment file that set the learning rates of the runs."""
    tune = _read_settings(results)
    searched = list_searched(results)
    selected = _get_selected(read_trials(results))
    keys = []
    for label, run in results.specs_by_label.items():
        is_tuned = label in searched and (label not in selected or LR in selected[label])
        if not is_tuned:
            keys.append(f"algorithms.{label}.lr" if run.algorithm.lr else "workload.lr")
        elif LR in tune.get("space", {}).get(label, {}):
            keys.append(f"tune.space.{label}.lr")
        elif tune.get(EFFECTIVE_LR):
            keys.append("tune.effective_lr")
        elif tune.get("trials") and not tune.get(LR):  # the default range follows the workload's rate
            keys.append("workload.lr")
        else:
            keys.append("tune.lr")
    return list(dict.fromkeys(keys))


def _read_all_trials(results: Results) -> dict[str, list[Trial]]:
    if results.runs.empty or not results.specs:
        return {}
    name, root = _locate_tuning(results)
    trials: dict[str, list[Trial]] = {}
    try:
        with (root / TRIALS_FILE).open(newline="", encoding="utf-8") as file:
            for row in (row for row in csv.DictReader(file) if row["experiment"] == name):
                earlier = trials.setdefault(row["algorithm"], [])
                earlier.append(_parse_trial(len(earlier) + 1, row))
    except OSError, ValueError, KeyError, TypeError, csv.Error:
        return {}
    return trials


def _get_selected(trials: Mapping[str, list[Trial]]) -> dict[str, Mapping[str, Any]]:
    """Return the settings of each algorithm's selected trial."""
    return {label: trial.settings for label, own in trials.items() for trial in own if trial.selected}


def _get_settings(run: RunSpec) -> dict[str, Any]:
    """Return the settings that tuning can choose, as the table of trials stores them."""
    settings = {LR: run.workload.lr, MOMENTUM: run.workload.momentum, **get_shown_overrides(run)}
    return {**settings, **serialise(dict(run.algorithm.hyper))}


def _diff_settings(run: RunSpec, selected: Mapping[str, Any]) -> list[str]:
    """Describe each selected setting that a run does not have."""
    used = _get_settings(run)
    differences = []
    for key, value in selected.items():
        if key != EFFECTIVE_LR and used.get(key) != value:
            name = "learning rate" if key == LR else key
            old = _format_setting(used.get(key))
            differences.append(f"ran with {name} {old}; tuning now selects {_format_setting(value)}")
    return differences


def _format_setting(value: Any) -> str:
    if value is None:
        return "unset"
    if isinstance(value, float):
        return f"{value:g}"
    return json.dumps(value, ensure_ascii=False)


def list_outdated_settings(results: Results, requested: Sequence[RunSpec] = ()) -> list[str]:
    """Return a warning for each tuned setting in which a finished run differs from the latest selection.

    The selection is that of the `requested` runs, or else that in the stored table of trials.
    """
    if requested:
        selected: Mapping[str, Mapping[str, Any]] = {run.algorithm.label: _get_settings(run) for run in requested}
    else:
        selected = _get_selected(_read_all_trials(results))
    warnings = []
    for label, seed, path in results.done[["algorithm", "seed", "path"]].itertuples(index=False, name=None):
        settings = selected.get(Path(path).parent.name)  # `label` differs if the run cannot be pooled
        if settings and (label, seed) in results.specs:
            for difference in _diff_settings(results.specs[label, seed], settings):
                warnings.append(f"{label}: {difference}; run the experiment again")
    return list(dict.fromkeys(warnings))


def list_searched(results: Results) -> list[str]:
    """Return the labels whose runs use a setting that a search selected."""
    if results.runs.empty or not results.specs:
        return []
    name, root = _locate_tuning(results)
    rates = read_json(root / RATES_FILE).get(name, {})  # older results have no table of trials
    selected: dict[str, Mapping[str, Any]] = {label: {LR: rate} for label, rate in rates.items()}
    selected |= _get_selected(_read_all_trials(results))

    paths = dict(zip(results.runs["algorithm"], results.runs["path"], strict=True))
    searched = []
    for label, run in results.specs_by_label.items():
        settings = selected.get(Path(paths.get(label, "")).parent.name)  # `label` differs if the run cannot be pooled
        if settings and not _diff_settings(run, settings):
            searched.append(label)
    return searched


def describe_selection(configs: Sequence[Results], names: Mapping[str, str]) -> str:
    """State the settings that tuning selected, with each value that any configuration uses; "" if there are none."""
    values: dict[str, dict[str, list[Any]]] = {}
    for results in configs:
        for label, settings in _get_selected(read_trials(results)).items():
            if label not in results.algorithms:  # it was no finalist
                continue
            for key, value in settings.items():
                values.setdefault(label, {}).setdefault(key, []).append(value)

    groups: dict[str, list[str]] = {}
    for label, by_key in values.items():
        text = ", ".join(f"{key}: {format_choices(choices)}" for key, choices in by_key.items())
        groups.setdefault(text, []).append(names.get(label, label))
    if not groups:
        return ""
    if len(groups) == 1 and len(values) > 2 and values.keys() >= names.keys():
        return f"Tuning selected {{{next(iter(groups))}}} for all."
    parts = [f"{{{text}}} for {join_names(labels)}" for text, labels in groups.items()]
    return f"Tuning selected {'; '.join(parts)}."


def format_choices(values: Sequence[Any]) -> str:
    """Format the values of a setting in the configurations of a sweep: "0.1", "0.1 or 0.3", "0.1 to 1"."""
    texts = list(dict.fromkeys(map(_format_setting, values)))
    if len(texts) > 2 and all(isinstance(value, int | float) for value in values):
        return f"{min(values):g} to {max(values):g}"
    return " or ".join(texts)


def list_edges(results: Results) -> list[Edge]:
    """Return the selected settings that lie at the edge of their search, for the algorithms whose runs use them."""
    searched = list_searched(results)
    if not searched:
        return []
    name, directory = _locate_tuning(results)
    return [edge for edge in read_edges(directory, name) if edge.label in searched]


def _locate_tuning(results: Results) -> tuple[str, Path]:
    """Return the name of a configuration in the files of tuning, and their directory."""
    name = next(iter(results.specs.values())).experiment
    root = Path(results.runs["path"].iloc[0]).parent.parent
    if "/" in name:  # a sweep has one file for all its configurations
        root = root.parent
    return name, root


def count_configurations(results: Results) -> dict[str, int]:
    """Return the number of different settings that tuning tried for each algorithm.

    Controls are omitted, and so are entries that state all their settings, including their own learning rate.
    """
    labels = {label for label, _ in results.specs} - set(results.controls)
    trials = {label: own for label, own in read_trials(results).items() if label in labels and own[0].settings}
    return {label: len({repr(trial.settings) for trial in own}) for label, own in trials.items()}


def _describe_repeats(results: Results) -> str:
    """Return a clause on the trials that were repeated with a second seed, or "" if there are none."""
    counts = [sum(trial.repeat_time is not None for trial in own) for own in read_trials(results).values()]
    return f", with the best {max(counts)} repeated on another seed" if any(counts) else ""


def describe_tuning(results: Results) -> str:
    """Describe the data on which the learning rates were tuned, or return "" if they were not tuned."""
    if results.runs.empty or not results.specs:
        return ""
    name = next(iter(results.specs.values())).experiment  # `results.experiment` may name a copy or the whole sweep
    root = Path(str(results.runs["path"].iloc[0])).parent.parent
    for directory in [root, root.parent] if "/" in name else [root]:
        rates = read_json(directory / RATES_FILE).get(name, {})
        if rates and all(rates.get(label) == run.workload.lr for (label, _), run in results.specs.items()):
            if list_outdated_settings(results):
                return ""
            # Version 0.1.0 did not record the validation fraction.
            settings = read_json(directory / TUNING_FILE).get(name, {})
            fraction, num_trials = settings.get("validation", 0.0), settings.get("trials")
            if not fraction:
                return "learning rates tuned on the test set (version 0.1.0)"
            if num_trials and (counts := count_configurations(results).values()):
                num_trials = max(num_trials, *counts)  # a widened search has further trials
                if min(counts) < num_trials:
                    num_trials = f"up to {num_trials}"
            subject = f"hyperparameters tuned in {num_trials} trials each" if num_trials else "learning rates tuned"
            if (metric := read_trial_metric(results)).scores_training_data:
                return f"{subject} on the {metric.label}{_describe_repeats(results)}"
            if settings.get("loader_split"):
                return f"{subject} on the loader's validation split{_describe_repeats(results)}"
            return f"{subject} on a held-out {100 * fraction:g}% of the training data{_describe_repeats(results)}"
    return ""
