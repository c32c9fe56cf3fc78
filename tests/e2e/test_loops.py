"""A PyTorch loop is tuned and runs on a cluster, with the results that it has on this machine."""

import pytest
import torch
import yaml

import testbed as tb
from tests.support.cli import run_without_report
from tests.support.dask_cluster import dask_cluster
from tests.support.loop_project import EXAMPLES, make_sections, write_project


@pytest.mark.exhaustive
def test_tuned_loop_on_a_cluster(tmp_path):
    write_project(tmp_path)
    entry = {"use": str(EXAMPLES / "moon.py"), "local_steps": 3}
    sections = make_sections(tmp_path, [entry], tune={"lr": [1e-6, 0.1]})
    (tmp_path / "x.yaml").write_text(yaml.safe_dump(sections))

    with dask_cluster(tmp_path / "cluster", workers=1) as cluster:
        for name, options in (("local", []), ("remote", ["--cluster", cluster.address])):
            result = run_without_report(tmp_path, "x.yaml", "--name", name, *options)
            assert result.returncode == 0, result.stderr

    local, remote = (tb.load(tmp_path / "results" / name).state_dict("moon", seed=1) for name in ("local", "remote"))
    torch.testing.assert_close(remote, local, rtol=0, atol=0)
    initial = write_project(tmp_path).build().state_dict()
    assert (local["1.weight"] - initial["1.weight"]).abs().max() > 0.01  # the larger rate has won
