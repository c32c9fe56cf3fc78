"""Tests of the warning about saved models whose score is not the reported one."""

import json
import logging
from types import SimpleNamespace

import pandas as pd
import pytest

from testbed.record.saved_model import MODEL_FILE, MODEL_INFO_FILE, list_saved_models
from testbed.record.tables import MEAN


@pytest.mark.parametrize(
    ("nodes", "warns"), [(["server"], False), ([MEAN, "w1", "w2"], False), (["server1", "server2"], True)]
)
def test_warns_only_about_one_of_several_servers(tmp_path, monkeypatch, caplog, nodes, warns):
    monkeypatch.setattr(logging.getLogger("testbed.record.saved_model"), "handlers", [caplog.handler])
    (tmp_path / MODEL_FILE).touch()
    (tmp_path / MODEL_INFO_FILE).write_text(json.dumps({"node": nodes[0], "time": 1.0, "version": 1}))
    run = {"algorithm": "a", "seed": 1}
    results = SimpleNamespace(
        done=pd.DataFrame([{**run, "path": str(tmp_path)}]),
        metrics=pd.DataFrame([{**run, "node": node, "version": 1} for node in nodes]),
    )
    assert list_saved_models(results)["node"].tolist() == nodes[:1]
    assert ("a seed 1: the saved model is that of server1, one of 2 nodes" in caplog.text) == warns
    assert bool(caplog.text) == warns
