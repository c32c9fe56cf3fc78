"""Tests of the file that an `Experiment` writes."""

import enum

import numpy as np
import yaml

import testbed as tb


def test_numpy_values_and_enums_are_written_as_plain_values(tmp_path):
    name = enum.StrEnum("Name", {"FEDAVG": "fedavg"}).FEDAVG
    workload = {np.str_("lr"): np.logspace(-5, -1, 2)[1], "batch_size": np.int64(8), "data": "1e3"}
    experiment = tb.Experiment("x", network={}, workload=workload, compute={}, algorithms=[name, np.str_("ssgd")])
    written = yaml.safe_load(experiment.write(tmp_path / "x.yaml").read_text())
    assert written["workload"] == {"lr": 0.1, "batch_size": 8, "data": "1e3"}
    assert written["algorithms"] == ["fedavg", "ssgd"]
