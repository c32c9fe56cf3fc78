"""The pages and files of `testbed serve`, as any client gets them. `tests/browser` opens them in a browser."""

from __future__ import annotations

import json
import os
import re
import shutil
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from dataclasses import replace
from html import unescape
from http.client import HTTPConnection
from pathlib import Path
from socket import create_server

import pytest

from testbed.analysis.measures.summary import summarise
from testbed.analysis.text.headline import answer
from testbed.record import load_results
from testbed.record.energy import write_power
from testbed.record.progress import Progress
from testbed.record.progress_file import FILE, Command, Reporter
from testbed.record.run_dir import RunFolder
from testbed.spec.sections.power import Power
from testbed.web import summary
from tests.support.cli import command
from tests.support.result_factory import MadeUp, run_spec, three_against_three
from tests.support.web_server import served


@pytest.fixture(autouse=True)
def cache(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))


@pytest.fixture
def results(tmp_path: Path) -> Path:
    folder = tmp_path / "results"
    folder.mkdir()
    return folder


@pytest.fixture
def first_page(results: Path) -> Iterator[str]:
    with served(results) as address:
        yield address


def begun(results: Path, now: Progress, experiment: str = "demo") -> RunFolder:
    spec = run_spec(now.label, now.seed, experiment)
    folder = RunFolder.of(results, spec)
    folder.begin(spec, {})
    Reporter([(spec, folder)]).update(now)
    return folder


def read(address: str) -> str:
    with urllib.request.urlopen(address, timeout=60) as answer:
        text: str = answer.read().decode()
        return text


def once_read(address: str) -> str:
    """The page when all records that it shows have been read."""
    until = time.monotonic() + 120
    while "still being read" in (page := read(address)):
        assert time.monotonic() < until
    return page


def status(address: str, path: str, **headers: str) -> int:
    """Of an answer to exactly this path, which `urllib` would tidy up."""
    connection = HTTPConnection(address.split("/")[2], timeout=60)
    connection.request("GET", path, headers=headers)
    code = connection.getresponse().status
    connection.close()
    return code


def test_a_run_is_shown_as_it_goes_and_the_report_once_it_is_there(results: Path, first_page: str) -> None:
    assert "Nothing has been run yet" in read(first_page)
    folder = begun(results, Progress("ssgd", 1, "training", time=3.0, score=0.5, scored=2.0, detail="<loss>"))
    page = read(first_page)
    assert "0 of 1 runs ended" in page
    assert "ssgd seed 1: training, 3.0 s (2 %), accuracy 50.0 %" in page
    assert "&lt;loss&gt;" in page
    assert "<loss>" not in page
    assert "report.html" not in page
    (folder.path.parents[1] / "report.html").write_text("the report")
    assert 'href="demo/report.html"' in read(first_page)
    assert read(f"{first_page}demo/report.html") == "the report"


def test_a_run_that_was_killed_does_not_look_as_if_it_went_on(
    results: Path, first_page: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    folders = [begun(results, Progress("ssgd", 1, "training")), begun(results, Progress("fedavg", 1, "done"))]
    monkeypatch.setattr(Command, "is_alive", False)  # as that of another container
    assert "not heard of" not in read(first_page)
    for folder in folders:
        report = json.loads((folder.path / FILE).read_text())
        (folder.path / FILE).unlink()
        (folder.path / FILE).write_text(json.dumps(report | {"written": time.time() - 200}))
    lines = [line for line in read(first_page).split("<li>") if "seed 1" in line]
    assert [("not heard of" in line) for line in lines] == [False, True]


def test_the_answer_is_that_of_the_report(results: Path, first_page: str) -> None:
    three_against_three(results)
    assert "fedavg reaches 80 % first: 22.0 s (20.0 to 24.0), 2.50x" in once_read(first_page)
    table = re.sub(r"\s+", " ", unescape(re.sub(r"<[^>]+>", " ", read(f"{first_page}demo/"))))
    assert "fedavg 22.0 s 20.0 to 24.0 - 92.0 % 91.0 to 93.0 3 of 3" in table
    assert "ssgd 55.0 s 50.0 to 66.0 - 81.0 % 81.0 to 81.0 3 of 3" in table


def test_energy_is_left_to_the_report(results: Path, first_page: str) -> None:
    """It takes the records of all messages, which are not read here, and without these it would be wrong."""
    three_against_three(results)
    write_power(results / "demo", {"w0": Power(computing=10, waiting=3, sent=5e-6, received=4e-6)})
    assert "the least energy" in answer(summarise(load_results(results, "demo")))
    page = once_read(first_page)
    assert "fedavg reaches 80 % first" in page and "energy" not in page


def test_a_model_before_the_first_step_is_a_chart_too(results: Path, first_page: str) -> None:
    begun(results, Progress("fedavg", 1, "training", score=0.1))
    assert "accuracy 10.0 %" in read(first_page)
    assert "fedavg" in read(f"{first_page}demo/")


def test_folders_that_no_run_has_written_are_passed_over(results: Path, first_page: str) -> None:
    three_against_three(results)
    shutil.copytree(results / "demo", os.fsdecode(os.fsencode(results) + b"/caf\xe9"))  # Latin-1
    shutil.copytree(results / "demo", results / "two\nlines")
    (results / "demo/ssgd/seed=3").rename(results / "demo/ssgd/seed=3 (copy)")
    page = once_read(first_page)
    assert re.findall(r'id="card:(.*?)"', page) == ["demo"]
    assert "5 done" in page


def test_a_damaged_file_hides_no_other_experiment(results: Path, first_page: str) -> None:
    for name in ("power", "report", "whole"):
        MadeUp("ssgd", 1, [(10.0, 0.4), (50.0, 0.81)], experiment=name).write(results)
    (results / "power/energy.json").write_text("{")
    begun(results, Progress("ssgd", 2, "training", detail="?"), "report")
    damaged = results / "report/ssgd/seed=2" / FILE
    damaged.write_text(damaged.read_text().replace('"?"', "5"))
    page = unescape(once_read(first_page))
    assert page.count("ssgd reaches 80 % in 50.0 s") == 2
    assert "power/energy.json is damaged or of another version; remove it" in page


def test_records_are_read_again_only_after_a_change(
    results: Path, first_page: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    MadeUp("ssgd", 1, [(10.0, 0.4), (50.0, 0.81)]).write(results)
    assert "ssgd reaches 80 % in 50.0 s" in once_read(first_page)
    load, loaded = summary.load_results, []
    monkeypatch.setattr(summary, "load_results", lambda *given, **more: loaded.append(given) or load(*given, **more))
    once_read(first_page)
    with served(results) as another:
        assert "ssgd reaches 80 % in 50.0 s" in once_read(another)
    assert loaded == []
    MadeUp("ssgd", 2, [(10.0, 0.4), (60.0, 0.81)]).write(results)
    assert "ssgd reaches 80 % in 55.0 s (50.0 to 60.0)" in once_read(first_page)
    assert len(loaded) == 1
    (results / "demo" / "calibration.json").write_text("{}")
    once_read(first_page)
    assert len(loaded) == 2


def test_a_sweep_is_one_card_and_a_page_of_its_combinations(results: Path, first_page: str) -> None:
    for rate, time_needed in (("5-Mbit-s", 30.0), ("50-Mbit-s", 90.0)):
        for label, reached in (("fedavg", time_needed), ("ssgd", 60.0)):
            MadeUp(label, 1, [(10.0, 0.4), (reached, 0.81)], experiment=f"sweep/rate={rate}").write(results)
    page = once_read(first_page)
    assert page.count("<article") == 1
    assert "fedavg reaches 80 % first in 1 of 2 combinations, ssgd in 1. With one seed, the spread is unknown." in page
    page = once_read(f"{first_page}sweep/")
    assert page.count("<article") == 2
    assert 'href="../sweep/rate%3D5-Mbit-s/"' in page


def test_a_sweep_over_the_speed_of_links_names_its_table(results: Path, first_page: str) -> None:
    for rate in (5, 50):
        MadeUp("fedavg", 1, [(10.0, 0.5)], experiment=f"sweep/rate={rate}-Mbit-s").write(results)
    (results / "sweep" / "link_speed.md").write_text("| algorithm |")
    assert "How fast links have to be: see link_speed.md." in once_read(first_page)


def test_filters_leave_what_has_the_algorithm_and_the_name(results: Path, first_page: str) -> None:
    for name, label in (("first", "ssgd"), ("second", "fedavg"), ("third", "fedavg")):
        MadeUp(label, 1, [(10.0, 0.9)], experiment=name).write(results)

    def shown(query: str) -> list[str]:
        return sorted(re.findall(r'id="card:(\w+)"', once_read(first_page + query)))

    assert shown("") == ["first", "second", "third"]
    assert shown("?algorithm=fedavg") == ["second", "third"]
    assert shown("?algorithm=fedavg&name=SEC") == ["second"]
    assert shown("?network=star") == ["first", "second", "third"]
    assert shown("?network=ring") == []


def test_a_comparison_names_the_settings_that_differ(results: Path, first_page: str) -> None:
    for name, batch in (("small", 16), ("large", 64)):
        spec = run_spec("ssgd", 1, name)
        folder = MadeUp("ssgd", 1, [(10.0, 0.9)], experiment=name).write(results)
        folder.begin(replace(spec, workload=replace(spec.workload, batch=batch)), {})
    page = read(f"{first_page}compare?experiment=small&experiment=large")
    rows = re.findall(r'<tr><th scope="row">([\w.]+)</th><td>(\w+)</td><td>(\w+)</td></tr>', page)
    assert rows == [("workload.batch", "16", "64")]


def test_nothing_hidden_and_nothing_outside_is_served(results: Path, first_page: str) -> None:
    (results / "x").mkdir()
    for path in ("x/notes.txt", "x/.secret", ".hidden", "../outside"):
        (results / path).write_text("text")
    (results / "x" / "link").symlink_to(results.parent / "outside")
    assert status(first_page, "/x/notes.txt") == 200
    for path in ("/x/.secret", "/.hidden", "/../outside", "/..%2foutside", "/x/../../outside", "/x/link", "/x/%00"):
        assert status(first_page, path) == 404, path
    listing = read(f"{first_page}x/")
    assert "notes.txt" in listing
    assert ".secret" not in listing


def test_a_foreign_name_for_this_machine_is_refused(results: Path, first_page: str) -> None:
    port = first_page.split(":")[2].strip("/")
    for host, code in ((f"localhost:{port}", 200), (f"127.0.0.1:{port}", 200), (f"elsewhere.example:{port}", 400)):
        assert status(first_page, "/", Host=host) == code, host


def test_a_taken_port_and_a_missing_folder_are_one_message(results: Path) -> None:
    with create_server(("127.0.0.1", 0)) as taken:
        port = str(taken.getsockname()[1])
        done = command(results, "serve", ".", "--port", port)
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr == f"cannot listen on 127.0.0.1, port {port}: Address already in use; take another --port\n"
    done = command(results, "serve", "nowhere")
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.startswith("nowhere is no folder of results")


def test_an_address_that_cannot_be_listened_on_is_one_message(results: Path) -> None:
    nowhere = "cannot listen on {}, port 0: there is no such host; take another --host\n"
    for host, said in (
        ("", '--host is empty; write an address of this machine, like "127.0.0.1", or leave it out\n'),
        ("\u00e9" * 70, nowhere),  # too long for a name
        ("127.0.0.1:", nowhere),
    ):
        done = command(results, "serve", ".", "--port", "0", "--host", host, PYTHONIOENCODING="utf-8")
        assert (done.returncode, done.stdout, done.stderr) == (2, "", said.format(host))
