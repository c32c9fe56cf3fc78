"""Experiments on a notebook's objects, in real Jupyter kernels."""

import shutil
from pathlib import Path

import pytest

import testbed as tb
from tests.support.cli import run_cli
from tests.support.dask_cluster import dask_cluster
from tests.support.notebook import run_in_new_kernel


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return tmp_path / "cache/wan-testbed"


def test_only_changed_objects_repeat_runs_after_a_restart(tmp_path: Path, cache: Path) -> None:
    run_in_new_kernel(tmp_path, "assert run('sim') == ['shrink', 'ssgd']", "check_weights()")
    results = tmp_path / "results/objects-sim"
    files = [path for path in results.rglob("*") if path.is_file()]
    assert [path for path in files if b"PRIVATE-oslo" in path.read_bytes() or path.suffix == ".pickle"] == []
    assert any(b"PRIVATE-oslo" in path.read_bytes() for path in cache.glob("from-python/objects/*"))

    shutil.rmtree(cache / "from-python/objects")
    assert run_cli(tmp_path, "report", str(results)).returncode == 0
    shutil.rmtree(cache / "from-python")
    assert len(tb.load(results).runs) == 4

    run_in_new_kernel(
        tmp_path,
        "assert run('sim') == []",
        "factor[0] = 0.25\nassert run('sim') == ['shrink']\ncheck_weights()",
        "model.layer.weight.data[0, 0] += 1\nassert run('sim') == ['shrink', 'ssgd']\ncheck_weights()",
        "inputs[17, 1] += 1\nassert run('sim') == ['shrink', 'ssgd']",
    )


def test_cluster_tunes_with_objects_that_only_the_client_has(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with dask_cluster(tmp_path / "cluster", workers=1) as cluster:
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "client"))
        run_in_new_kernel(
            tmp_path,
            "settings = dict(algorithms=['ssgd'], seeds=[1], tune={'lr': [0.1, 0.3]})",
            f"assert run('sim', cluster={cluster.address!r}, **settings) == ['ssgd']",
            "assert run('sim', **settings) == []",
        )
    assert list((tmp_path / "cache/wan-testbed/bundles").rglob("*.pickle"))
