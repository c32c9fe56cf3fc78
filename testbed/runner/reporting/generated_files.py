"""The files that reports generate: removing those that no longer apply, and naming those that are outdated.

Each directory of outputs records the digest of every file that was written to it, and the state of the runs at that
time. A file with another digest is the user's. So may be one without a state, which an earlier version wrote.
"""

import hashlib
import logging
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from testbed.listing import join_truncated
from testbed.paths import format_command
from testbed.record.annotations import display_names, energy, pricing, tuned_entries
from testbed.record.annotations.learning_rates import TRIALS_FILE
from testbed.record.annotations.selection import describe_omitted, list_config_dirs
from testbed.record.json_file import read_json, write_optional
lazy from testbed.record.results import find_selected_keys

log = logging.getLogger(__name__)
RECORD_FILE = ".generated.json"
PAPER_DIR = "paper"
_FIGURE = ("png", "pdf", "txt")
GENERATED = {
    "report": ("html",),
    "time_to_accuracy": _FIGURE,
    "energy_to_accuracy": _FIGURE,
    "overlap": _FIGURE,
    "slow_link": _FIGURE,
    "partition": ("png", "pdf"),
    "learning_curves": _FIGURE,
    "sweep": (*_FIGURE, "csv"),
    "cost": (*_FIGURE, "csv"),
    "link_speed": ("md", "csv"),
}
"""The suffixes of every file that a report may consist of, by stem."""
GENERATED_NAMES = tuple(f"{stem}.{suffix}" for stem, suffixes in GENERATED.items() for suffix in suffixes)
_SHOWN_ANNOTATIONS = (display_names.FILE, energy.FILE, pricing.FILE, tuned_entries.FILE, TRIALS_FILE)


def hash_runs(root: Path, *, has_own_target: bool = False) -> str:
    """Return a digest of the selected runs of an experiment or a sweep, and of the settings that outputs show."""
    state: list[object] = []
    for run in _list_finished_runs(root):
        state += [run.relative_to(root).as_posix(), _hash_file(run / "metrics.parquet")]
        if not has_own_target:
            state.append(_hash_file(run / "spec.yaml"))
    for directory in (root, *list_config_dirs(root)):
        for path in (directory / name for name in _SHOWN_ANNOTATIONS):
            if path.is_file():
                state.append(sorted(path.read_bytes().splitlines()))  # `--only` reorders the trials
    return hashlib.sha256(ascii(state).encode()).hexdigest()[:16]


def record_generated(out_dir: Path, paths: Iterable[Path], state: str, partial_note: str = "") -> None:
    """Record files that were just written, with the captions of figures. `state` is the result of `hash_runs`."""
    record = _read_record(out_dir)
    for path in _add_captions(paths):
        entry = {"digest": _hash_file(path), "state": state}
        if partial_note:
            entry["partial"] = partial_note
        record[path.relative_to(out_dir).as_posix()] = entry
    write_optional(out_dir / RECORD_FILE, record, default={})


def read_partial_note(out_dir: Path) -> str:
    """Return the sentence with which the report in a directory is marked as partial, or "" if it is not."""
    record = out_dir / RECORD_FILE
    if not record.is_file() or record.is_symlink():  # the dashboard reads nothing outside its root
        return ""
    return str(_read_record(out_dir).get("report.html", {}).get("partial", ""))


def remove_generated(out_dir: Path, names: Iterable[str]) -> None:
    """Remove the files with these names that are still as they were generated."""
    record = _read_record(out_dir)
    for name in record.keys() & names:
        if record[name].get("state") and _hash_file(out_dir / name) in ("", record[name].get("digest")):
            del record[name]
            (out_dir / name).unlink(missing_ok=True)
    write_optional(out_dir / RECORD_FILE, record, default={})


def finish_report(root: Path, subdir: str, paths: Collection[Path], partial_note: str = "") -> None:
    """Record a report. The main report also removes what remains of the previous one, but nothing in subdirectories."""
    record_generated(root / subdir, paths, hash_runs(root, has_own_target=bool(subdir)), partial_note)
    if not subdir:
        remove_generated(root, set(GENERATED_NAMES) - {path.name for path in _add_captions(paths)})


def warn_about_outdated_reports(root: Path) -> None:
    """Name the reports in subdirectories, and the remaining files of other reports, that show earlier results."""
    outdated = []
    for source, directory in _list_output_dirs(root):
        names = _list_outdated(source, directory, has_own_target=directory != source)
        relative = directory.relative_to(root)
        if "report.html" not in names:
            outdated += [str(relative / name) for name in names if name in GENERATED_NAMES]
        elif directory != root:
            outdated.append(f"{relative}/")
    if outdated:
        log.warning("%s has outdated outputs: %s; remove those that you do not need", root, join_truncated(outdated))
    warn_about_outdated_papers(root)


def warn_about_outdated_papers(root: Path) -> None:
    """Name each directory of files for a paper that show earlier results. They stay, as they may have been edited."""
    for source, directory in _list_output_dirs(root):
        paper = directory / PAPER_DIR
        names = _list_outdated(source, paper, has_own_target=directory != source)
        if "results.tex" in names:
            command = format_command("report", str(source), "--paper")
            if directory != source:
                command += " --target TARGET"
            log.warning("%s is outdated; to overwrite it: %s", paper, command)
        elif names:
            log.warning("%s has outdated files; remove %s", paper, join_truncated(names))


def _list_output_dirs(root: Path) -> Iterator[tuple[Path, Path]]:
    """Yield each directory of runs with each directory for its outputs."""
    configs = list_config_dirs(root)
    for source in (root, *configs):
        yield source, source
        for directory in sorted(source.glob("target=*/")):
            if directory not in configs:  # the target can also be an axis
                yield source, directory


def _list_outdated(source: Path, out_dir: Path, has_own_target: bool) -> list[str]:
    """Return the names of the generated files that do not show the present state of the runs in `source`."""
    record = {name: entry for name, entry in _read_record(out_dir).items() if (out_dir / name).is_file()}
    if not record:
        return []
    if (out_dir / RECORD_FILE).exists():
        state = hash_runs(source, has_own_target=has_own_target)
        return sorted(name for name, entry in record.items() if entry.get("state") != state)

    # Earlier versions recorded no state.
    runs = _list_finished_runs(source)
    if describe_omitted(source, runs):
        return sorted(record)
    latest = max(((run / "DONE").stat().st_mtime for run in runs), default=0.0)
    return sorted(name for name in record if (out_dir / name).stat().st_mtime < latest)


def _read_record(out_dir: Path) -> dict[str, dict[str, str]]:
    """Return the digest and state of each generated file. Those of earlier versions are known by their names."""
    if (out_dir / RECORD_FILE).exists():
        return {name: entry for name, entry in read_json(out_dir / RECORD_FILE).items() if isinstance(entry, dict)}
    record: dict[str, dict[str, str]] = {}
    for stem, suffixes in {**GENERATED, "results": ("tex",), "preview": ("png",)}.items():
        paths = [out_dir / f"{stem}.{suffix}" for suffix in suffixes]
        if all(map(Path.is_file, paths)):  # a user's file is unlikely to come with all the others
            record |= {path.name: {"digest": _hash_file(path), "state": ""} for path in paths}
    return record


def _list_finished_runs(root: Path) -> list[Path]:
    runs = []
    for directory in (root, *list_config_dirs(root)):
        runs += [directory / label / f"seed={seed}" for label, seed in sorted(find_selected_keys(directory))]
    return [run for run in runs if (run / "DONE").exists()]


def _add_captions(paths: Iterable[Path]) -> Iterator[Path]:
    for path in paths:
        yield path
        if path.suffix == ".pdf" and f"{path.stem}.txt" in GENERATED_NAMES and path.with_suffix(".txt").is_file():
            yield path.with_suffix(".txt")


def _hash_file(path: Path) -> str:
    try:
        return hashlib.sha256(path.read_bytes()).hexdigest()[:16]
    except OSError:
        return ""
