"""Tests for exports into existing or modified tracker stores."""

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from testbed.errors import UserError
from testbed.tools.trackers.catalogue import TRACKERS
from testbed.tools.trackers.tracked_run import TrackedRun


def make_run(experiment: str, algorithm: str, **results: float) -> TrackedRun:
    curve = pd.DataFrame({"time": [1.0], "samples": [32], "accuracy": [0.5]})
    return TrackedRun(experiment, "", algorithm, 1, 1e9, {f"only_{algorithm}": 1}, curve, results, ())


def test_tensorboard_schema_covers_all_runs_of_all_exports(tmp_path: Path) -> None:
    pytest.importorskip("tensorboard")
    from tensorboard.backend.event_processing.data_provider import MultiplexerDataProvider
    from tensorboard.backend.event_processing.plugin_event_multiplexer import EventMultiplexer
    from tensorboard.plugins.base_plugin import TBContext
    from tensorboard.plugins.hparams.hparams_plugin import HParamsPlugin
    from werkzeug.test import Client

    TRACKERS["tensorboard"].write([make_run("x", "a"), make_run("x", "b", time_to_target=3.0)], tmp_path)
    TRACKERS["tensorboard"].write([make_run("y", "c", final_loss=0.1)], tmp_path)
    events = EventMultiplexer().AddRunsFromDirectory(str(tmp_path)).Reload()
    plugin = HParamsPlugin(TBContext(data_provider=MultiplexerDataProvider(events, str(tmp_path))))
    schema = Client(plugin.get_plugin_apps()["/experiment"]).post(data="{}").json
    assert {info["name"] for info in schema["hparamInfos"]} == {"only_a", "only_b", "only_c"}
    assert {info["name"]["tag"] for info in schema["metricInfos"]} >= {"results/time_to_target", "results/final_loss"}


@pytest.mark.exhaustive
def test_mlflow_export_after_the_experiment_was_deleted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
    monkeypatch.chdir(tmp_path)
    mlflow = pytest.importorskip("mlflow")
    TRACKERS["mlflow"].write([make_run("x", "a"), make_run("x", "b")], tmp_path)
    client = mlflow.MlflowClient(f"sqlite:///{tmp_path}/mlflow.db")
    client.delete_experiment(client.get_experiment_by_name("x").experiment_id)
    TRACKERS["mlflow"].write([make_run("x", "a")], tmp_path)
    runs = client.search_runs([client.get_experiment_by_name("x").experiment_id])
    assert [run.info.run_name for run in runs] == ["a seed=1"]


@pytest.mark.exhaustive
def test_rejects_corrupt_mlflow_store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
    pytest.importorskip("mlflow")
    (tmp_path / "mlflow.db").write_text("my notes")
    with pytest.raises(UserError, match=r"mlflow\.db cannot be written: file is not a database; .* --output"):
        TRACKERS["mlflow"].write([make_run("x", "a")], tmp_path)


@pytest.mark.exhaustive
def test_mlflow_gets_a_distinct_valid_key_for_any_name(tmp_path, monkeypatch):
    monkeypatch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
    mlflow = pytest.importorskip("mlflow")
    names = ["links[0].rtt", "links(0).rtt", "top/5", "../a//b/./", "größe", "x" * 300, "y" + "x" * 300]
    run = replace(make_run("x", "a", **{"F1 (%)": 0.25}), parameters={name: i for i, name in enumerate(names)})
    TRACKERS["mlflow"].write([replace(run, curve=run.curve.assign(**{"recall@5": 0.75}))], tmp_path)
    client = mlflow.MlflowClient(f"sqlite:///{tmp_path}/mlflow.db")
    (stored,) = client.search_runs([client.get_experiment_by_name("x").experiment_id])
    assert sorted(stored.data.params.values()) == list("0123456")
    assert stored.data.params.items() >= {"links_0_.rtt": "0", "top/5": "2", "größe": "4"}.items()
    assert stored.data.metrics == {"accuracy": 0.5, "recall_5": 0.75, "F1 ___": 0.25}
