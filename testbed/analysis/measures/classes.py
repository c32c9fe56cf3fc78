"""What the `classes` tables of an experiment show: the names of the classes, and whether the seeds differ."""

from collections.abc import Iterable
from pathlib import Path

from testbed.record.json_file import read_json
from testbed.record.results import Results


def name_classes(results: Results, label: str, seed: int, indices: Iterable[int]) -> list[str]:
    """Return the names of some classes of a finished run, or their numbers if it recorded no names."""
    runs = results.done
    (path,) = runs["path"][(runs["algorithm"] == label) & (runs["seed"] == seed)]
    names = dict(enumerate(read_json(Path(path) / "env.json").get("class_names") or ()))
    return [str(names.get(index, index)) for index in indices]


def varies_by_seed(results: Results) -> bool:
    """Return whether two seeds of an algorithm give a worker different numbers of samples of a class."""
    counts = results.classes.groupby(["algorithm", "node", "label"], observed=True)["samples"]
    return bool((counts.nunique() > 1).any())
