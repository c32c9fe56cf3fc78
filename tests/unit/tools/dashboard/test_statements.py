"""The dashboard's statements are true, and agree with the report."""

import re

import pytest

from testbed.analysis.comparison import Comparison
from testbed.analysis.report.curves import plot_scores
from testbed.record import load_results
from testbed.spec.metric import ACCURACY
from tests.support.result_factory import FakeRun, write_demo_results
from tests.support.site_data import run_sites, write_sites
from tests.support.web_server import read, read_loaded, serve_results

COMPARE = "compare?experiment=x&experiment=y"


@pytest.fixture(autouse=True)
def cache(tmp_path_factory, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))


@pytest.fixture(scope="module")
def sites(tmp_path_factory):
    """Two experiments with data per site, whose latest runs are of different algorithms, and a sweep."""
    directory = tmp_path_factory.mktemp("sites")
    write_sites(directory)
    run_sites(directory, algorithms=["ssgd", "centralised", "local", "adpsgd"])
    run_sites(directory, name="y", algorithms=["ssgd", "adpsgd"], horizon={"time": "2 s"})
    run_sites(directory, name="sweep", matrix={"workload.lr": [0.05, 0.2]})
    for name in "xy":
        (directory / "results" / name / "adpsgd/seed=1").touch()
    with serve_results(directory / "results") as address:
        yield directory / "results", address


def test_comparison_has_no_false_warning_and_states_the_files_limits(sites):
    page = read(sites[1] + COMPARE)
    assert "different versions" not in page
    assert re.search(r">horizon</th><td>6 epochs</td><td>2 s</td>", page) and "horizon.time" not in page


def test_reference_has_a_colour_of_its_own_in_a_comparison(sites):
    legend = re.findall(r'<li><svg.*?stroke="var\(--c(\w+)\)".*?</svg>(.*?), x</li>', read(sites[1] + COMPARE))
    colours = {name: bytes.fromhex(colour) for colour, name in legend}
    assert len(set(colours.values())) == 4
    assert max(colours["SSGD"]) == 0 and max(colours["Centralised (reference)"]) > 128


@pytest.mark.parametrize(("label", "role"), [("local", "control"), ("centralised", "reference")])
def test_run_of_an_unranked_entry_states_its_result(sites, label, role):
    results, address = sites
    final = Comparison(load_results(results, "x")).ranking[label].final.value
    assert f" ends at {final:.1%}. As a {role}, it is not ranked." in read(f"{address}x/{label}/seed=1/")


@pytest.mark.parametrize(("path", "num_rows"), [("x/", 1), (COMPARE, 1), ("sweep/", 2)])
def test_pages_have_the_table_of_sites(sites, path, num_rows):
    page = read_loaded(sites[1] + path)
    table = page.partition("own test samples")[2].partition("</table>")[0]
    assert "Pooled (reference)" in table and table.count(">lima<") == num_rows


def test_rows_of_a_sweep_link_to_their_configurations(sites):
    links = re.findall(r'<th scope="row"[^>]*><a href="(\./[^"]*)">([^<]*)</a>', read_loaded(f"{sites[1]}sweep/"))
    assert set(links) == {("./lr%3D0.05/", "0.05"), ("./lr%3D0.2/", "0.2")}


def test_curves_have_the_markers_and_the_caption_of_the_report(tmp_path):
    write_demo_results(tmp_path)
    FakeRun("fedavg", 1, [(10.0, 0.4)], experiment="missed").write(tmp_path)
    note = plot_scores(Comparison(load_results(tmp_path, "demo")))[0].note
    with serve_results(tmp_path) as address:
        page, loss, missed = (read(address + path) for path in ("demo/", "demo/?plot=loss", "missed/"))
    assert "Circles mark" in note and note.replace("'", "&#39;") in page
    assert re.findall(r'<circle cx="(.*?)%"', page) == [f"{100 * time / 120:.1f}" for time in (22, 55)]
    assert not any("<circle" in text or "Circles" in text for text in (loss, missed))


def test_both_ends_of_a_range_have_the_same_precision():
    ends = 0.83998, 0.84631
    assert [ACCURACY.format_score(end, 0.84, ends) for end in ends] == ["83.998%", "84.631%"]
    assert [ACCURACY.format_score(end, 0.8, ends) for end in ends] == ["84.0%", "84.6%"]
