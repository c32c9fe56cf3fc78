"""After any sequence of edits, every output equals that of the same file in an empty directory."""

import os
import random
import re
from contextlib import closing
from pathlib import Path

import pytest

import testbed as tb
from testbed.analysis.figures.paper.settings_table import format_settings_tables
from testbed.analysis.report.settings import build_trial_tables, list_settings
from testbed.analysis.text.setup import format_paragraph
from testbed.runner.experiment import read_with_results
from testbed.runner.reporting.stored_runs import compare, compare_directory
from testbed.runner.reuse.conflicts import ConflictError
from testbed.terminal.console import render_blocks
from testbed.terminal.listener import format_result
from testbed.tools.dashboard.overview import ResultIndex
from tests.support.edited_inputs import INPUTS, InputProject
from tests.support.edited_project import MINE, Project

ALGORITHMS = ["fedavg", "ssgd", MINE]
RTTS = ["20 ms", "60 ms", "100 ms"]
ADVICE = re.compile("Before you rely on this:|Next steps:")
OMITTED = re.compile(r"\s*(Note: )?This comparison omits \d+ stored runs?(; .* compares all)?\.")


def apply_edit(project: Project, rng: random.Random) -> str:
    """Make one random change, and return its description."""
    choices = {
        "algorithms": [rng.sample(ALGORITHMS, count) for count in (1, 2, 3)],
        "seeds": [[1], [2], [1, 2]],
        "tune": [None, {"lr": [0.1, 0.3]}, rng.choice([None, {"lr": [0.03, 0.1]}, {"trials": 1}])],
        "matrix": [None, {"network.links.rtt": sorted(rng.sample(RTTS, 2), key=RTTS.index)}],
        "horizon": [project.content["horizon"] | {"target": target} for target in ("50%", "60%")],
    }
    key = rng.choice([*choices, "algorithms", "code", "only"])
    if key == "code":
        project.write_algorithm(steps=rng.randint(4, 9))
        return key
    if key == "only":
        labels = [Path(name).stem for name in project.content["algorithms"]]
        cells = [f"rtt={rtt}" for rtts in project.content.get("matrix", {}).values() for rtt in rtts]
        only = rng.choice(labels + cells)
        run_without_loss(project, only=[only])
        return f"--only {only}"
    value = rng.choice([value for value in choices[key] if value != project.content.get(key)])
    project.edit(**{key: value})
    return f"{key}: {value}"


def run_without_loss(project: Project, **options):
    """Run the file, with `--replace` only if it needs that, and check that every finished run still exists."""

    def read_runs() -> set[tuple[int, bytes]]:
        tables = project.root.parent.rglob("metrics.parquet")
        return {(path.stat().st_mtime_ns, path.read_bytes()) for path in tables}

    before = read_runs()
    try:
        comparison = project.run(**options)
    except ConflictError:
        comparison = project.run(replace=True, rerun_stale=True, **options)
    assert before <= read_runs()
    return comparison


def describe(comparison) -> dict[str, object]:
    """Return what the terminal, the report and the paper take from a comparison."""
    analyses = [analysis for _, analysis in comparison.comparisons]
    return {
        "terminal": OMITTED.sub("", render_blocks(format_result(comparison))),
        "table": comparison.sweep.to_frame().to_csv(),
        "settings": list(map(list_settings, analyses)),
        "trials": list(map(build_trial_tables, analyses)),
        "paragraphs": list(map(format_paragraph, analyses)),
        "entries": format_settings_tables([analysis.results for analysis in analyses]),
    }


def read_outputs(project: Project, printed) -> dict[str, object]:
    root = printed.path
    loaded = tb.load(root)
    with closing(ResultIndex(root.parent)) as index:
        pages = {entry.path: entry.data for entry in index.read(root)}
        (card,) = (card for card in index.build_cards(root.parent) if card.name == root.name)
    assert loaded.answer == printed.headline == card.headline
    outputs = describe(printed) | {
        "notebook": (ADVICE.split(OMITTED.sub("", str(loaded)))[0], loaded.times.to_csv()),
        "dashboard": {path: (page.headline, page.warnings, page.curves) for path, page in pages.items()},
        "dashboard's runs": card.outcomes,
    }
    if project.draws:
        outputs["report FILE"] = describe(compare(read_with_results(project.file, None, root.parent), root.parent))
        outputs["report DIRECTORY"] = describe(compare_directory(root))
        outputs |= {
            path.name: path.read_bytes() for suffix in ("png", "txt", "csv") for path in root.glob(f"*.{suffix}")
        }
        outputs["report"] = re.search("<h1>.*?</table>", (root / "report.html").read_text(), re.DOTALL)[0]
        paper, _ = printed.write_paper(main_only=True)
        outputs["paper"] = (paper / "results.tex").read_text()
    return outputs


def check_sequence(directory: Path, seed: int, num_edits: int, draws: bool = False) -> None:
    rng = random.Random(seed)
    project = Project(directory, draws, algorithms=[MINE, "fedavg"])
    project.run()
    history = []
    for step in range(1, num_edits + 1):
        history.append(apply_edit(project, rng))
        if step < num_edits and rng.random() < 0.3:  # the next edit follows without a run
            continue
        printed = run_without_loss(project)
        history.append("run")
        if step == num_edits or step % 4 == 0:
            expected = read_outputs(project, project.run(results=f"empty-{step}"))
            actual = read_outputs(project, printed)
            assert actual.keys() == expected.keys(), history
            for name, output in actual.items():
                assert output == expected[name], (name, history)


@pytest.mark.parametrize("seed", [7, 8, 16])  # these remove a seed, a sweep and an algorithm
@pytest.mark.slow
def test_short_sequences(seed: int, tmp_path: Path) -> None:
    check_sequence(tmp_path, seed, num_edits=2)


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", range(100, 100 + int(os.environ.get("EDIT_SEQUENCES", "4"))))
def test_long_sequences(seed: int, tmp_path: Path) -> None:
    check_sequence(tmp_path, seed, num_edits=12, draws=seed % 4 == 0)


def check_input_sequence(directory: Path, seed: int, num_rounds: int) -> None:
    """Edit every input in a random order, and compare each state with an empty directory and an empty cache."""
    rng = random.Random(seed)
    project = InputProject(directory, is_slow=seed % 2 == 1)
    history = []
    scores = project.run()
    for _ in range(num_rounds):
        for kind in rng.sample(INPUTS, len(INPUTS)):
            history.append(kind)
            project.edit(kind)
            previous, scores = scores, project.run()
            assert previous != scores == project.run(fresh=True), history
        project.add_clutter()
        assert project.is_done(), history


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", range(int(os.environ.get("EDIT_SEQUENCES", "2"))))
def test_sequences_of_edited_inputs(seed: int, tmp_path: Path) -> None:
    check_input_sequence(tmp_path, seed, num_rounds=1 + seed // 2 % 2)
