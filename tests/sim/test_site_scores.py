"""The table of each site's score alone, together and pooled."""

import numpy as np
import pandas as pd
import pytest
import yaml
from scipy.stats import mannwhitneyu

import testbed as tb
from testbed.analysis.comparison import Comparison
from testbed.analysis.text.final_scores.sites import tabulate_sites
from testbed.record.final_by_worker import FILE
from tests.support.cli import run_cli
from tests.support.site_data import NETWORK, SIZES, descend, make_sections, predict, run_sites, write_sites

LOCAL_STEPS = 5
TIMED = {"time": "3.05 s", "evaluate_every": "0.305 s"}
FULL_BATCHES = [{"fedavg": {"local_steps": LOCAL_STEPS}}, "local", {"centralised": {"batch_size": 210}}]
STAR = {"preset": "star", "links": {"bandwidth": "10 Mbit/s", "rtt": "40 ms"}}
TARGETS = {"accuracy": "99%", "auc": {"auc": 0.999}, "mae": {"mae": 0.01}}


def score(metric, weights, rows):
    outputs, labels = predict(weights, rows), rows[:, -1]
    if metric == "accuracy":
        return np.mean(outputs.argmax(axis=1) == labels)
    if metric == "mae":
        return np.abs(outputs[:, 0] - labels).mean()
    positive, negative = outputs[labels == 1, 1], outputs[labels == 0, 1]
    return mannwhitneyu(positive, negative).statistic / (len(positive) * len(negative))


def run_full_batches(directory, workload=(), **sections):
    """Run with batches of whole epochs and a model that starts at zero, so that plain training can follow."""
    workload = {"model": f"{directory}/task.py:build_model", "batch_size": 120, **dict(workload)}
    return run_sites(directory, workload, **({"algorithms": FULL_BATCHES, "horizon": TIMED} | sections))


def train_plainly(results, shards, num_outputs=2):
    """Return each worker's model alone, FedAvg's and the pooled one, after as many steps as in the runs."""
    last = results.metrics.query("time <= 3.0501").groupby("algorithm")[["version", "samples"]].max()
    start = np.zeros((5, num_outputs))
    together = start
    for _ in range(last["version"]["fedavg"]):
        models = [descend(together, shard, LOCAL_STEPS) for shard in shards]
        together = np.average(models, axis=0, weights=list(map(len, shards)))
    alone = [descend(start, shard, last["version"]["local"]) for shard in shards]
    return alone, together, descend(start, np.vstack(shards), last["samples"]["centralised"] // 210)


def get_table(results, max_sites=None):
    return tabulate_sites([({}, Comparison(results.records))], max_sites)


def get_note(results):
    assert results.by_site.empty and get_table(results) is None
    (note,) = (caveat for caveat in Comparison(results.records).caveats if caveat.kind == "sites")
    return str(note)


@pytest.mark.parametrize("source", ["files", pytest.param("loaders", marks=pytest.mark.slow)])
@pytest.mark.parametrize(
    "metric", ["accuracy", *(pytest.param(name, marks=pytest.mark.slow) for name in ("auc", "mae"))]
)
def test_equals_a_plain_evaluation(tmp_path, metric, source):
    tables = write_sites(tmp_path, is_regression=metric == "mae")
    workload = {"data": f"{tmp_path}/task.py:load"} if source == "loaders" else {}
    results = run_full_batches(tmp_path, workload, horizon=TIMED | {"target": TARGETS[metric]})
    shards = [tables[site, "train"] for site in SIZES]
    alone, together, pooled = train_plainly(results, shards, 1 if metric == "mae" else 2)

    frame = results.by_site.set_index("site")
    assert frame["test_samples"].to_dict() == {site: count for site, (_, count) in SIZES.items()}
    for site, own in zip(SIZES, alone, strict=True):
        expected = [score(metric, model, tables[site, "test"]) for model in (own, together, pooled)]
        assert list(frame.loc[site, ["alone", "together", "pooled"]]) == pytest.approx(expected, abs=1e-5)
    assert set(results.by_worker.query("algorithm == 'local'")["node"]) <= {"(mean)", "w1"}


@pytest.mark.slow
def test_every_test_sample_of_a_worker_with_several_files_counts_equally(tmp_path):
    tables = write_sites(tmp_path, {"a": (100, 10), "b": (60, 50), "c": (20, 80), "d": (30, 40)})
    network = STAR | {"workers": 2}
    results = run_full_batches(tmp_path, {"batch_size": 360}, network=network)
    groups = ["ac", "bd"]
    shards = [np.vstack([tables[name, "train"] for name in names]) for names in groups]
    alone, together, pooled = train_plainly(results, shards)
    for row, names, own in zip(results.by_site.itertuples(), groups, alone, strict=True):
        rows = np.vstack([tables[name, "test"] for name in names])
        expected = [score("accuracy", model, rows) for model in (own, together, pooled)]
        assert [row.alone, row.together, row.pooled] == pytest.approx(expected)
        assert row.test_samples == len(rows)

    for label in ("fedavg", "centralised"):  # `by_worker` weights the files by their training samples
        (results.folder / label / "seed=1" / FILE).unlink()
    assert "fedavg and centralised are from an earlier version" in get_note(tb.load(results.folder))


@pytest.mark.slow
def test_shared_test_set(tmp_path):
    tables = write_sites(tmp_path)
    data = {"files": f"{tmp_path}/*_train.csv", "test": f"{tmp_path}/oslo_test.csv", "label": "y"}
    results = run_full_batches(tmp_path, {"data": data})
    alone, together, pooled = train_plainly(results, [tables[site, "train"] for site in SIZES])
    expected = [
        [score("accuracy", model, tables["oslo", "test"]) for model in (own, together, pooled)] for own in alone
    ]
    np.testing.assert_allclose(results.by_site[["alone", "together", "pooled"]], expected)
    assert get_table(results).title == "Final accuracy on the test set that all sites share"


@pytest.mark.slow
@pytest.mark.parametrize("horizon", [{}, {"score": "workers"}, {"target": {"personal": "99%"}}])
def test_together_is_the_ranked_model(tmp_path, horizon):
    write_sites(tmp_path)
    sections = {"algorithms": ["adpsgd", "local"], "horizon": TIMED | horizon}
    observed = run_sites(tmp_path, {"metrics": ["accuracy", "personal"]}, name="observed", **sections)
    rows = observed.by_worker.query("algorithm == 'adpsgd' and time == time.max()")
    rows = rows[rows["node"] == (rows["worker"] if horizon else "(mean)")]
    assert list(run_sites(tmp_path, **sections).by_site["together"]) == pytest.approx(list(rows["accuracy"]))


def test_small_missing_and_divided_test_sets(tmp_path):
    write_sites(tmp_path, SIZES | {"pune": (30, 12)})
    (tmp_path / "lima_test.csv").unlink()
    network = NETWORK | {"sites": NETWORK["sites"] | {"oslo": {"hosts": ["server", "w1", "w4"]}}}
    table = get_table(run_sites(tmp_path, network=network, algorithms=["fedavg", "local"]))
    rows = {row[0].text: [cell.text for cell in row[1:]] for row in table.rows}
    assert table.headings == ["Site", "Test samples", "Alone", "Together (FedAvg)"]
    assert (rows["oslo"][0], rows["pune"][0], rows["lima"]) == ("90", "12", ["0", "-", "-"])
    assert "only its share" in table.note and "fewer than 30 test samples" in table.note


@pytest.mark.slow
def test_many_sites_are_counted_and_the_largest_listed(tmp_path):
    write_sites(tmp_path, {f"client_{index}": (20, 30 + index) for index in range(10)})
    results = run_sites(tmp_path, network=STAR | {"workers": 10}, algorithms=["fedavg", "local"])
    table = get_table(results, max_sites=8)
    gains = (results.by_site["together"] - results.by_site["alone"]).round(9)
    assert [row[0].text for row in table.rows] == [f"site{i + 1} (client_{i}_train)" for i in range(9, 1, -1)]
    assert f"better than alone at {sum(gains > 0)} of 10 sites, and worse at {sum(gains < 0)}." in table.note


def test_says_if_the_reference_saw_little_of_the_data(tmp_path):
    write_sites(tmp_path)
    results = run_sites(tmp_path, horizon={"time": "10.55 s"})
    samples = results.metrics.query("algorithm == 'fedavg'")["samples"].max()
    assert f"only 5 epochs, against {samples / 210:.3g} for FedAvg" in get_table(results).note
    assert "horizon.epochs" in get_table(results).note
    assert get_table(run_sites(tmp_path, name="epochs")).note == ""


@pytest.mark.parametrize(
    ("sections", "action"),
    [
        ({"horizon": {"rounds": 3}}, "replace horizon.rounds with horizon.epochs"),
        ({"horizon": TIMED | {"target": "60%", "until_target": True}}, "remove horizon.until_target"),
        ({"algorithms": ["local"]}, "run one such as fedavg"),
    ],
)
def test_one_note_says_why_there_is_no_table(tmp_path, sections, action):
    write_sites(tmp_path)
    assert get_note(run_sites(tmp_path, **sections)).endswith(action)


@pytest.mark.slow
def test_diverged_control_is_explained(tmp_path):
    write_sites(tmp_path, is_regression=True)
    results = run_sites(
        tmp_path, algorithms=["fedavg", {"local": {"lr": 1e6}}], horizon=TIMED | {"target": {"mae": 0.1}}
    )
    assert "the control diverged" in get_note(results)


def test_only_the_controls_earlier_runs_must_be_repeated(tmp_path):
    write_sites(tmp_path)
    results = run_sites(tmp_path)
    (results.folder / "fedavg/seed=1" / FILE).unlink()
    pd.testing.assert_frame_equal(tb.load(results.folder).by_site, results.by_site)
    (results.folder / "local/seed=1" / FILE).unlink()
    assert "local are from an earlier version" in get_note(tb.load(results.folder))


@pytest.mark.slow
@pytest.mark.parametrize("target", [{}, {"target": "99%"}])
def test_says_which_columns_an_outage_affects(tmp_path, target):
    write_sites(tmp_path)
    failures = {"w1": "2 s", "w2": {"at": "1 s", "duration": "0.4 s"}}
    results = run_sites(tmp_path, horizon={"time": "20 s"} | target, failures=failures)
    note = get_table(results).note
    assert 'for "Together"' in note and 'for "Pooled"' in note and 'Outages of w1 and w2 may lower "Alone"' in note
    assert "epochs" not in note
    assert "delivery" not in [caveat.kind for caveat in Comparison(results.records).caveats]


@pytest.mark.parametrize("shares_test_set", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize("down", [["w3"], pytest.param(["w2", "w3"], marks=pytest.mark.slow)])
def test_a_worker_that_is_down_gets_no_other_workers_score(tmp_path, down, shares_test_set):
    write_sites(tmp_path)
    data = make_sections(tmp_path)["workload"]["data"]
    workload = {"data": data | {"test": f"{tmp_path}/oslo_test.csv"}} if shares_test_set else {}
    sections = {"algorithms": ["local", "centralised"], "horizon": TIMED}
    intact = run_sites(tmp_path, workload, name="intact", **sections).by_site["alone"]
    failed = run_sites(tmp_path, workload, failures=dict.fromkeys(down, "1 s"), **sections)
    expected = intact.mask([worker in down for worker in ("w1", "w2", "w3")])
    pd.testing.assert_series_equal(failed.by_site["alone"], expected)
    assert f" of {3 - len(down)} sites" in get_table(failed, max_sites=1).note


@pytest.mark.slow
@pytest.mark.parametrize("crash", ["0.05 s", "0.2 s", "1 s", "2.9 s"])
@pytest.mark.parametrize("horizon", [TIMED, {"time": "3 s"}, {"time": "3 s", "target": "99%"}])
def test_a_worker_that_is_down_keeps_no_earlier_score(tmp_path, horizon, crash):
    write_sites(tmp_path)
    results = run_sites(tmp_path, algorithms=["local", "centralised"], horizon=horizon, failures={"w3": crash})
    assert list(results.by_site["alone"].isna()) == [False, False, True]


@pytest.mark.slow
def test_an_outage_after_the_end_is_not_mentioned(tmp_path):
    write_sites(tmp_path)
    results = run_sites(tmp_path, horizon={"epochs": 2, "time": "60 s"}, failures={"w2": "50 s"})
    assert get_table(results).note == ""


def test_drawn_partitions_have_neither_table_nor_note(tmp_path):
    write_sites(tmp_path)
    results = run_sites(tmp_path, {"partition": "iid"}, horizon={"rounds": 3})
    assert results.by_site.empty and not list(results.folder.rglob(FILE))
    assert "sites" not in [caveat.kind for caveat in Comparison(results.records).caveats]


@pytest.mark.slow
@pytest.mark.parametrize("sections", [{}, {"matrix": {"workload.lr": [0.05, 0.2]}}])
def test_every_output_has_the_table(tmp_path, sections):
    write_sites(tmp_path)
    (tmp_path / "x.yaml").write_text(yaml.safe_dump(make_sections(tmp_path, **sections)))
    printed = run_cli(tmp_path, "run", "x.yaml").stdout
    assert run_cli(tmp_path, "report", "x.yaml", "--paper", "--main-only").returncode == 0
    frame = tb.load(tmp_path / "results/x").by_site
    assert len(frame) == (6 if sections else 3)
    for text in (
        printed,
        *((tmp_path / "results/x" / name).read_text() for name in ("report.html", "paper/results.tex")),
    ):
        start = text.index("own test samples")
        assert "Centralised (reference)" in text
        for value in frame[["alone", "together", "pooled"]].to_numpy().flat:
            start = text.index(f"{100 * value:.1f}", start) + 1


@pytest.mark.slow
@pytest.mark.parametrize("sections", [{}, {"matrix": {"compute.step": ["100 ms", "200 ms"]}}])
def test_headline_denies_no_gain_that_the_table_shows(tmp_path, sections):
    """Each label is the sign of `a`. Lima never trains on a negative sample, but it is tested on one."""
    for site, train, test in (("oslo", 20, 100), ("lima", 0, 1), ("pune", 20, 100)):
        for split, count in (("train", train), ("test", test)):
            values = np.repeat([-1.0, 1.0], [count, 20]) * np.linspace(1, 2, count + 20)
            pd.DataFrame({"a": values, "b": 1 + values % 0.01, "y": (values > 0).astype(int)}).to_csv(
                tmp_path / f"{site}_{split}.csv", index=False
            )
    results = run_sites(tmp_path, algorithms=["fedavg", "local"], horizon={"epochs": 20}, **sections)
    assert set(results.by_site.query("together > alone")["site"]) == {"lima"}
    assert "However, lima ends with a better score together than alone" in results.answer
    caveats = [Comparison(item.records).caveats for item in results.configurations or [results]]
    assert "no benefit" not in f"{results.answer} {caveats}"


def test_headline_gives_the_epochs_of_a_last_round_that_overshoots(tmp_path):
    write_sites(tmp_path)
    algorithms = [{"fedavg": {"local_steps": 14}}]  # a round has 3 * 14 * 10 samples, or two epochs
    assert run_sites(tmp_path, algorithms=algorithms, horizon={"epochs": 3}).answer.startswith("After 3 to 4 epochs,")
    assert run_sites(tmp_path, name="y", algorithms=algorithms).answer.startswith("After 6 epochs,")


@pytest.mark.draws
@pytest.mark.slow
def test_diverged_runs_print_neither_a_score_nor_a_warning_of_a_library(tmp_path):
    write_sites(tmp_path, is_regression=True)
    horizon = {"time": "20 s", "evaluate_every": "1 s", "target": {"train_loss": 0.1}}
    sections = make_sections(tmp_path, {"lr": 5}, algorithms=["fedavg", "diloco", "local"], horizon=horizon)
    (tmp_path / "x.yaml").write_text(yaml.safe_dump(sections))
    result = run_cli(tmp_path, "run", "x.yaml")
    assert "Warning:" not in result.stderr and "encountered" not in result.stdout + result.stderr
    rows = [line.split()[-2:] for line in result.stdout.splitlines() if line.startswith(("FedAvg  ", "DiLoCo  "))]
    assert rows == [["diverged", "diverged"]] * 2
