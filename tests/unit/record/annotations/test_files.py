"""The report, `tb.load` and a running dashboard follow every file beside the runs."""

import re
from html import unescape

import pytest

import testbed as tb
from testbed.record.annotations.calibration import Calibration, write_calibration
from testbed.record.annotations.descriptions import AlgorithmDescription, write_descriptions
from testbed.record.annotations.files import FILES, SHARED_FILES, hash_annotations
from testbed.record.annotations.scale_error import ScaleEstimate, write_scale_errors
from testbed.record.annotations.seed_plan import SeedPlan, write_seed_plan
from testbed.record.annotations.selection import Selection, write_selection
from testbed.record.caveat import Caveat, write_caveats
from testbed.runner.events import Listener
from testbed.runner.experiment import report_comparison
from testbed.runner.reporting.stored_runs import compare_directory
from tests.support.cli import run_without_report
from tests.support.web_server import read_loaded, serve_results

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 20 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1, payload: 200 kB, scale: 1/2}
compute: {step: 50 ms}
algorithms: [{fedavg: {display_name: First name}}, {ssgd: {max_seeds: 1, tuned: true}}]
tune: {lr: [0.1, 0.2]}
seeds: [1, 2]
energy: {computing: 10 W, waiting: 3 W}
prices: {device_hour: 2.5, gb_between_sites: 0.02}
horizon: {time: 3 s, evaluate_every: 0.25 s, target: 60%}
engine: sim
"""
MATRIX = "matrix: {network.workers: [2, 3]}\n"


def edit(file, old, new):
    text = file.read_text()
    assert old in text, file
    file.write_text(text.replace(old, new))


def remove_tuning(directory):
    (directory / "learning_rates.json").write_text("{}")


CHANGES = {
    "display_names.json": lambda root: edit(root / "display_names.json", "First name", "Second name"),
    "plotted_metrics.json": lambda root: (root / "plotted_metrics.json").write_text('{"metrics": ["loss"]}'),
    "energy.json": lambda root: edit(root / "energy.json", "10.0", "70.0"),
    "prices.json": lambda root: edit(root / "prices.json", "2.5", "9000"),
    "caveats.json": lambda root: write_caveats(root, [Caveat("algorithm", "warning", "A planted warning")]),
    "scale_error.json": lambda root: write_scale_errors(root, {"fedavg": ScaleEstimate(0.5, 0.5)}),
    "calibration.json": lambda root: write_calibration(root, Calibration("pair", 1, "60%", "other", "1", ())),
    "seeds.json": lambda root: write_seed_plan(root, SeedPlan()),
    "invocation.json": lambda root: edit(root / "invocation.json", "testbed run", "testbed  run"),
    "tuning.json": lambda root: edit(root / "tuning.json", '"validation": 0.', '"validation": 0.3'),
    "trials.csv": lambda root: (root / "trials.csv").unlink(),
    "learning_rates.json": remove_tuning,
    "descriptions.json": lambda root: write_descriptions(root, {"mine": AlgorithmDescription("Doe, 2030")}),
    "selection.json": lambda root: write_selection(root, Selection({"fedavg": (2,)})),
    "tuned.json": lambda root: (root / "tuned.json").unlink(),
}


def to_text(page):
    body = re.sub(r"<script.*?</script>", "", page.partition("<body")[2], flags=re.DOTALL)
    return " ".join(unescape(re.sub(r"<[^>]+>", " ", body)).split())


def update_report(root):
    """Return whether the report had to be drawn, as at the end of `testbed run`."""
    page = root / "report.html"
    before = page.stat().st_mtime_ns if page.exists() else None
    report_comparison(compare_directory(root), Listener())
    return page.stat().st_mtime_ns != before


def test_each_annotation_changes_the_digest(tmp_path):
    configuration = tmp_path / "workers=2"
    configuration.mkdir()
    digests = {hash_annotations(configuration)}
    files = [*(configuration / name for name in FILES), *(tmp_path / name for name in SHARED_FILES)]
    for file in files:
        for text in ("1", "2"):
            file.write_text(text)
            digests.add(hash_annotations(configuration))
    assert len(digests) == 1 + 2 * len(files)

    files[0].write_text("2")
    assert hash_annotations(configuration) in digests


@pytest.mark.exhaustive
@pytest.mark.timeout(900)
@pytest.mark.parametrize("matrix", ["", MATRIX], ids=["experiment", "sweep"])
def test_outputs_agree_after_each_change(matrix, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "pair.yaml").write_text(EXPERIMENT + matrix)
    result = run_without_report(tmp_path, "pair.yaml", "--jobs", "1")
    assert result.returncode == 0, result.stderr
    root = tmp_path / "results/pair"
    configurations = sorted(root.glob("*=*")) or [root]
    assert update_report(root)
    beside_runs = {file.name for directory in (root, *configurations) for file in directory.glob("[!.]*.json")}
    assert beside_runs <= set(FILES) == CHANGES.keys()

    page = f"{configurations[0].relative_to(root.parent)}/"
    with serve_results(root.parent) as address:
        read_loaded(address + page)
        for name, change in CHANGES.items():
            assert not update_report(root)
            for directory in [root] if name in SHARED_FILES else configurations:
                change(directory)
            assert update_report(root), name
            report = to_text((root / "report.html").read_text())
            dashboard = to_text(read_loaded(address + page))

            with monkeypatch.context() as patch:
                patch.setenv("XDG_CACHE_HOME", str(tmp_path / f"cache-{name}"))
                with serve_results(root.parent) as new_address:
                    assert dashboard == to_text(read_loaded(new_address + page)), name
            loaded = tb.load(root)
            assert loaded.answer.partition(". ")[0] in report, name
            for text in (report, dashboard, loaded.answer):
                assert "Second name" in text and "First name" not in text, name
            for caveat in loaded.configurations[0]._get_only_analysis().summary.caveats:
                if caveat.severity != "note":
                    assert caveat.text in dashboard, name
    for text in (report, dashboard, str(loaded)):
        for phrase in ("A planted warning", "Scaling distorts"):
            assert phrase in text
        assert "untuned" in text.lower()  # a sweep has the heading "Untuned speedup"
