"""HTTP tests for `testbed serve`. Browser tests are in `tests/browser`."""

import json
import os
import re
import shutil
import time
from collections.abc import Iterator
from dataclasses import replace
from html import unescape
from http.client import HTTPConnection
from pathlib import Path
from socket import create_server

import pytest

from testbed.analysis.comparison import summarise
from testbed.analysis.text.headline import format_headline
from testbed.record import load_results
from testbed.record.annotations.energy import write_power
from testbed.record.annotations.selection import Selection, write_selection
from testbed.record.progress import Progress
from testbed.record.progress_file import FILE, BatchProcess, Reporter
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.spec.run import Container
from testbed.spec.sections.power import Power
from testbed.tools.dashboard import summary
from testbed.tools.dashboard.overview import ResultIndex
from tests.support.cli import run_cli
from tests.support.result_factory import FakeRun, make_run_spec, write_demo_results
from tests.support.timeout import TIMEOUT
from tests.support.web_server import read, read_loaded, serve_results


@pytest.fixture(autouse=True)
def cache(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))


@pytest.fixture
def results(tmp_path: Path) -> Path:
    directory = tmp_path / "results"
    directory.mkdir()
    return directory


@pytest.fixture
def base_url(results: Path) -> Iterator[str]:
    with serve_results(results) as address:
        yield address


def start_run(results: Path, progress: Progress, experiment: str = "demo") -> RunDir:
    spec = make_run_spec(progress.label, progress.seed, experiment)
    directory = RunDir.for_run(results, spec)
    directory.begin(spec, {})
    Reporter([(spec, directory)]).update(progress)
    return directory


def read_text(address: str) -> str:
    """Return the text of a page's body, with single spaces."""
    body = read_loaded(address).partition("<body")[2].partition("<script")[0]
    return " ".join(unescape(re.sub(r"<[^>]+>", " ", body)).split())


def get_status(address: str, path: str, **headers: str) -> int:
    """Return the status code for a raw path, which `urllib` would normalise."""
    connection = HTTPConnection(address.split("/")[2], timeout=TIMEOUT)
    connection.request("GET", path, headers=headers)
    code = connection.getresponse().status
    connection.close()
    return code


def test_shows_live_progress_then_report(results: Path, base_url: str) -> None:
    assert "No results yet" in read(base_url)
    directory = start_run(results, Progress("ssgd", 1, "training", time=3.0, score=0.5, scored=2.0, detail="<loss>"))
    page = read(base_url)
    assert "0 of 1 runs ended" in page
    assert "SSGD seed 1: training, trained for 3.0 s of 120 s, accuracy 50.0%" in page
    assert "&lt;loss&gt;" in page
    assert "<loss>" not in page
    assert "report.html" not in page
    (directory.path.parents[1] / "report.html").write_text("the report")
    assert 'href="demo/report.html"' in read(base_url)
    assert read(f"{base_url}demo/report.html") == "the report"


def test_marks_killed_run_as_not_responding(results: Path, base_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    folders = [start_run(results, Progress("ssgd", 1, "training")), start_run(results, Progress("fedavg", 1, "done"))]
    monkeypatch.setattr(BatchProcess, "is_local", False)  # as for a process in another container
    assert "not responding" not in read(base_url)
    for directory in folders:
        report = json.loads((directory.path / FILE).read_text())
        (directory.path / FILE).unlink()
        (directory.path / FILE).write_text(json.dumps(report | {"written": time.time() - 200}))
    lines = [line for line in read(base_url).split("<li>") if "seed 1" in line]
    assert [("not responding" in line) for line in lines] == [False, True]


def test_headline_matches_report(results: Path, base_url: str) -> None:
    write_demo_results(results)
    assert "FedAvg reaches 80% first, in 22 s. SSGD takes 55 s, 2.5x as long" in read_loaded(base_url)
    FakeRun("ssgd", 1, [(10.0, 0.9)], experiment="other").write(results)
    table = read_text(f"{base_url}demo/")
    assert "FedAvg 22 s 20 to 24 s 2.5x" in table and "SSGD 55 s 50 to 66 s baseline - 8 MB 8 MB 81.0%" in table
    assert "FedAvg seed 3 done 24 s 93.0% 0.1" in table
    table = read_text(f"{base_url}compare?experiment=demo&experiment=other")
    assert "demo FedAvg 22 s 20 to 24 s 3 2.5x" in table and "other SSGD 10 s - 1 " in table
    assert "demo SSGD 55 s 50 to 66 s 3 baseline - 8 MB 8 MB 81.0%" in table


def test_overview_has_the_headline_of_the_report(results: Path, base_url: str) -> None:
    """Energy depends on the messages table."""
    write_demo_results(results)
    write_power(results / "demo", {"w0": Power(computing=10, waiting=3, sent=5e-6, received=4e-6)})
    assert "the least energy" in format_headline(summarise(load_results(results, "demo")))
    page = read_loaded(base_url)
    assert "FedAvg reaches 80% first" in page and "the least energy" in page


def test_plots_initial_evaluation(results: Path, base_url: str) -> None:
    start_run(results, Progress("fedavg", 1, "training", score=0.1))
    assert "accuracy 10.0%" in read(base_url)
    assert "fedavg" in read(f"{base_url}demo/")
    assert "</svg>FedAvg</li>" in read(base_url)


def test_ignores_foreign_directories(results: Path, base_url: str) -> None:
    write_demo_results(results)
    shutil.copytree(results / "demo", os.fsdecode(os.fsencode(results) + b"/caf\xe9"))  # Latin-1
    shutil.copytree(results / "demo", results / "two\nlines")
    (results / "demo/ssgd/seed=3").rename(results / "demo/ssgd/seed=3 (copy)")
    page = read_loaded(base_url)
    assert re.findall(r'id="card:(.*?)"', page) == ["demo"]
    assert "5 done" in page


def test_corrupt_file_does_not_hide_other_experiments(results: Path, base_url: str) -> None:
    for name in ("power", "report", "intact"):
        FakeRun("ssgd", 1, [(10.0, 0.4), (50.0, 0.81)], experiment=name).write(results)
    (results / "power/energy.json").write_text("{")
    start_run(results, Progress("ssgd", 2, "training", detail="?"), "report")
    corrupt = results / "report/ssgd/seed=2" / FILE
    corrupt.write_text(corrupt.read_text().replace('"?"', "5"))
    page = unescape(read_loaded(base_url))
    assert page.count("SSGD reaches 80% in 50 s") == 2
    assert "power/energy.json is corrupt or incompatible; remove it" in page


def test_reloads_results_only_after_change(results: Path, base_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    FakeRun("ssgd", 1, [(10.0, 0.4), (50.0, 0.81)]).write(results)
    assert "SSGD reaches 80% in 50 s" in read_loaded(base_url)
    load, loaded = summary.load_results, []
    monkeypatch.setattr(summary, "load_results", lambda *args, **kwargs: loaded.append(args) or load(*args, **kwargs))
    read_loaded(base_url)
    with serve_results(results) as second_url:
        assert "SSGD reaches 80% in 50 s" in read_loaded(second_url)
    assert loaded == []
    FakeRun("ssgd", 2, [(10.0, 0.4), (60.0, 0.81)]).write(results)
    assert "SSGD reaches 80% in 55 s" in read_loaded(base_url)
    assert len(loaded) == 1
    (results / "demo" / "calibration.json").write_text("{}")
    read_loaded(base_url)
    assert len(loaded) == 2


def test_sweep_has_one_card_and_a_page_of_combinations(results: Path, base_url: str) -> None:
    for rate, time_needed in (("5-Mbit-s", 30.0), ("50-Mbit-s", 90.0)):
        for label, reached in (("fedavg", time_needed), ("ssgd", 60.0)):
            FakeRun(label, 1, [(10.0, 0.4), (reached, 0.81)], experiment=f"sweep/rate={rate}").write(results)
    page = read_loaded(base_url)
    assert page.count("<article") == 1
    assert "FedAvg reaches 80% first in 1 of 2 configurations, SSGD in 1." in page
    page = read_loaded(f"{base_url}sweep/")
    assert page.count("<article") == 2
    assert 'href="../sweep/rate%3D5-Mbit-s/"' in page
    assert "30 s 60 s FedAvg (uncertain) 2.0x" in read_text(f"{base_url}sweep/") and "<img" not in page
    (results / "sweep/sweep.png").write_bytes(b"")
    assert '<img src="sweep.png"' in read(f"{base_url}sweep/")


def test_answer_of_a_replaced_sweep_does_not_stay(results: Path, base_url: str, monkeypatch) -> None:
    for rate in ("5-Mbit-s", "50-Mbit-s"):
        FakeRun("fedavg", 1, [(10.0, 0.4), (30.0, 0.81)], experiment=f"sweep/rate={rate}").write(results)
    assert "reaches 80%" in read_loaded(f"{base_url}sweep/")
    monkeypatch.setattr(ResultIndex, "describe_progress", lambda self, path: ("0 of 2 runs ended",))
    for marker in results.rglob("DONE"):
        marker.unlink()
    assert "reaches 80%" not in read_loaded(f"{base_url}sweep/")


def test_bandwidth_sweep_refers_to_table(results: Path, base_url: str) -> None:
    for rate in (5, 50):
        FakeRun("fedavg", 1, [(10.0, 0.5)], experiment=f"sweep/rate={rate}-Mbit-s").write(results)
    (results / "sweep" / "link_speed.md").write_text("| algorithm |")
    assert "Required bandwidth: see link_speed.md." in read_loaded(base_url)


def test_filters_by_algorithm_name_and_network(results: Path, base_url: str) -> None:
    for name, label in (("first", "ssgd"), ("second", "fedavg"), ("third", "fedavg")):
        FakeRun(label, 1, [(10.0, 0.9)], experiment=name).write(results)

    def list_cards(query: str) -> list[str]:
        return sorted(re.findall(r'id="card:(\w+)"', read_loaded(base_url + query)))

    assert list_cards("") == ["first", "second", "third"]
    assert list_cards("?algorithm=fedavg") == ["second", "third"]
    assert list_cards("?algorithm=fedavg&name=SEC") == ["second"]
    assert list_cards("?network=star") == ["first", "second", "third"]
    assert list_cards("?network=ring") == []


def test_comparison_lists_differing_settings(results: Path, base_url: str) -> None:
    for name, batch in (("small", 16), ("large", 64)):
        spec = make_run_spec("ssgd", 1, name)
        directory = FakeRun("ssgd", 1, [(10.0, 0.9)], experiment=name).write(results)
        directory.begin(replace(spec, workload=replace(spec.workload, batch_size=batch)), {})
    page = read(f"{base_url}compare?experiment=small&experiment=large")
    rows = re.findall(r'<tr><th scope="row">([\w.]+)</th><td>(\w+)</td><td>(\w+)</td></tr>', page)
    assert rows == [("workload.batch_size", "16", "64")]


def test_does_not_serve_hidden_or_external_files(results: Path, base_url: str) -> None:
    (results / "x").mkdir()
    for path in ("x/notes.txt", "x/.secret", ".hidden", "../outside"):
        (results / path).write_text("text")
    (results / "x" / "link").symlink_to(results.parent / "outside")
    assert get_status(base_url, "/x/notes.txt") == 200
    for path in ("/x/.secret", "/.hidden", "/../outside", "/..%2foutside", "/x/../../outside", "/x/link", "/x/%00"):
        assert get_status(base_url, path) == 404, path
    listing = read(f"{base_url}x/")
    assert "notes.txt" in listing
    assert ".secret" not in listing


def test_rejects_foreign_host_header(results: Path, base_url: str) -> None:
    port = base_url.split(":")[2].strip("/")
    for host, code in ((f"localhost:{port}", 200), (f"127.0.0.1:{port}", 200), (f"elsewhere.example:{port}", 400)):
        assert get_status(base_url, "/", Host=host) == code, host


def test_rejects_busy_port_and_missing_directory(results: Path) -> None:
    with create_server(("127.0.0.1", 0)) as listener:
        port = str(listener.getsockname()[1])
        result = run_cli(results, "serve", ".", "--port", port)
    assert (result.returncode, result.stdout) == (2, "")
    assert result.stderr == f"cannot listen on 127.0.0.1, port {port}: Address already in use; use another --port\n"
    result = run_cli(results, "serve", "nowhere")
    assert (result.returncode, result.stdout) == (2, "")
    assert result.stderr.startswith("nowhere is not a directory")


@pytest.mark.exhaustive
def test_rejects_invalid_listen_address(results: Path) -> None:
    unknown_host = "cannot listen on {}, port 0: unknown host; use another --host\n"
    for host, message in (
        ("", '--host is empty; pass a local address such as "127.0.0.1", or omit it\n'),
        ("\u00e9" * 70, unknown_host),  # too long for a name
        ("127.0.0.1:", unknown_host),
    ):
        result = run_cli(results, "serve", ".", "--port", "0", "--host", host, PYTHONIOENCODING="utf-8")
        assert (result.returncode, result.stdout, result.stderr) == (2, "", message.format(host))


def test_every_state_of_a_run_has_a_page(results: Path, base_url: str) -> None:
    FakeRun("fedavg", 1, [(10.0, 0.4), (50.0, 0.81)], [(1.0, 10**6)]).write(results)
    start_run(results, Progress("fedavg", 2, "training")).fail("interrupted: KeyboardInterrupt ")
    start_run(results, Progress("fedavg", 3, "training")).fail("<no memory>")
    assert "1 done, 1 stopped, 1 failed" in read_text(base_url)
    done, stopped, failed = (read_text(f"{base_url}demo/fedavg/seed={seed}/") for seed in (1, 2, 3))
    assert "FedAvg reaches 80% in 50 s." in done and "Test loss" in done and "Traffic (MB)" in done
    assert "FedAvg seed 2: stopped" in stopped and "failed" not in stopped
    assert "FedAvg seed 3: failed <no memory>" in failed
    assert "FedAvg seed 3 failed" in read_text(f"{base_url}demo/fedavg/")
    start_run(results, Progress("fedavg", 4, "training", time=3.0, score=0.5, scored=2.0))
    running = read_text(f"{base_url}demo/fedavg/seed=4/")
    assert "FedAvg seed 4: training" in running and "Test accuracy" in running
    assert all(
        "mlp on mnist (iid), with a batch size of 32 and a learning rate of 0.1" in page
        for page in (done, stopped, failed, running)
    )


@pytest.mark.parametrize("first", ["race", "race-1"])
@pytest.mark.exhaustive
def test_advise_has_one_card(results: Path, base_url: str, first: str) -> None:
    for name in (f"advice-x-{first}", "advice-x-steps", "advice-x-y-race-2", "x-steps"):
        FakeRun("fedavg", 1, [(10.0, 0.9)], experiment=name).write(results)
    page = read_loaded(base_url)
    assert sorted(re.findall(r'id="card:(.*?)"', page)) == ["advice-x-steps", "advice-x-y-race-2", "x-steps"]
    assert page.count("No recommendation yet") == 2
    FakeRun("ssgd", 1, [(10.0, 0.9)], experiment="advice-x-proof").write(results)
    assert "advice-x Stage 3 of 3 of testbed advise: validation. SSGD reaches 80% in 10 s." in read_text(base_url)
    assert re.findall(r'href="\.\./(advice.*?)/"', read(f"{base_url}advice-x-steps/"))[:2] == [
        f"advice-x-{first}",
        "advice-x-proof",
    ]


@pytest.mark.exhaustive
def test_short_probes_of_advise_need_no_snapshot(results: Path, base_url: str) -> None:
    for name in ("advice-x-race-1", "x"):
        run = FakeRun("mine", 1, [], experiment=name).write(results)
        row = {"time": 0.0, "node": "ps", "version": 0, "samples": 0, "loss": 2.3, "accuracy": 0.1}
        write_rows(run.table_path("metrics"), "metrics", [row])
    assert "node.snapshot" in read(f"{base_url}x/")
    assert "node.snapshot" not in read(f"{base_url}advice-x-race-1/")
    assert read_loaded(base_url).count("node.snapshot") == 1


def test_warns_once_user_code_is_edited(results: Path, base_url: str) -> None:
    code = results.parent / "mine.py"
    code.write_text("STEPS = 1\n")
    spec = make_run_spec("mine", 1)
    spec = replace(spec, algorithm=replace(spec.algorithm, file=str(code)))
    run = RunDir.for_run(results, spec)
    run.begin(spec, {})
    write_rows(run.table_path("metrics"), "metrics", FakeRun("mine", 1, [(10.0, 0.9)]).build_rows()["metrics"])
    run.finish()
    urls = [base_url + path for path in ("", "demo/", "demo/mine/seed=1/")]
    assert not any("earlier version" in read_text(url) for url in urls)
    code.write_text("STEPS = 20\n")
    assert all("mine: produced by an earlier version of mine.py" in read_text(url) for url in urls)


def test_comparison_names_containers_as_files_do(results: Path, base_url: str) -> None:
    for name, container in (("a", None), ("b", Container(""))):
        directory = FakeRun("ssgd", 1, [(10.0, 0.9)], experiment=name).write(results)
        directory.begin(replace(make_run_spec("ssgd", 1, name), container=container), {})
    assert "workers unset {container: installed}" in read_text(f"{base_url}compare?experiment=a&experiment=b")


def test_experiment_with_only_trials_shows_their_progress(results: Path, base_url: str) -> None:
    FakeRun("ssgd", 1, [(10.0, 0.9)], experiment="x/trials/trial=a").write(results)
    spec = make_run_spec("ssgd", 1, "x/trials/trial=b")
    RunDir.for_run(results, spec).begin(spec, {})
    assert "Tuning is incomplete, after 1 trial run." in read_text(f"{base_url}x/")


def test_finished_configuration_does_not_wait_for_the_others(results: Path, base_url: str) -> None:
    specs = [make_run_spec("ssgd", 1, f"sweep/case={case}") for case in "ab"]
    directory = FakeRun("ssgd", 1, [(10.0, 0.9)], experiment="sweep/case=a").write(results)
    Reporter([(spec, directory) for spec in specs]).update(Progress(specs[0].title, 1, "done"))
    assert "1 of 2 runs ended" in read_text(base_url)
    assert "case=a SSGD reaches 80% in 10 s." in read_text(f"{base_url}sweep/")


def start_sweep(results: Path) -> tuple[Reporter, list]:
    """Finish SSGD in two configurations, and return the reporter of a command that has yet to run FedAvg in them."""
    runs = []
    for case in "ab":
        FakeRun("ssgd", 1, [(10.0, 0.9)], experiment=f"sweep/case={case}").write(results)
        specs = [make_run_spec(label, 1, f"sweep/case={case}") for label in ("ssgd", "fedavg")]
        runs += [(spec, RunDir.for_run(results, spec)) for spec in specs]
        write_selection(results / f"sweep/case={case}", Selection(planned={"ssgd": (1,), "fedavg": (1,)}))
    reporter = Reporter(runs)
    reporter.update(Progress(runs[0][0].title, 1, "done"))
    return reporter, runs


@pytest.mark.parametrize("page", ["", "sweep/", "sweep/case=a/"])
def test_run_that_waits_for_its_turn_is_no_error(results: Path, base_url: str, page: str) -> None:
    start_sweep(results)
    text = read_text(f"{base_url}{page}")
    assert "1 of 4 runs ended" in text and "Not shown" not in text


def test_comparison_of_a_running_sweep_has_no_error(results: Path, base_url: str) -> None:
    start_sweep(results)
    text = read_text(f"{base_url}compare?experiment=sweep")
    assert "Partial result" in text and "Not shown" not in text


def test_failed_run_is_an_error_while_the_sweep_continues(results: Path, base_url: str) -> None:
    _, (_, (spec, directory), *_) = start_sweep(results)
    directory.begin(spec, {})
    directory.fail("out of memory")
    text = read_text(f"{base_url}sweep/")
    assert "1 run failed: FedAvg seed 1 with case=a" in text and "(missing)" not in text


def test_sweep_keeps_a_configuration_while_its_next_run_is_active(results: Path, base_url: str) -> None:
    reporter, (_, (spec, directory), *_) = start_sweep(results)
    mark = "Partial result, from 2 of 4 runs (1 of 2 algorithms)"
    assert mark in read_text(f"{base_url}sweep/")
    directory.begin(spec, {})
    reporter.update(Progress(spec.title, 1, "training"))
    text = read_text(f"{base_url}sweep/")
    assert "1 running" in text and mark in text


def test_complete_sweep_becomes_partial_when_an_algorithm_is_added(results: Path, base_url: str) -> None:
    for case in "ab":
        FakeRun("ssgd", 1, [(10.0, 0.9)], experiment=f"sweep/case={case}").write(results)
    assert "SSGD reaches 80% in 2 of 2 configurations" in read_text(f"{base_url}sweep/")
    reporter, (_, (spec, directory), *_) = start_sweep(results)
    directory.begin(spec, {})
    reporter.update(Progress(spec.title, 1, "training"))
    assert "Partial result, from 2 of 4 runs (1 of 2 algorithms)" in read_text(f"{base_url}sweep/")
