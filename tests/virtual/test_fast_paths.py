"""Tests that shared padding, batched system calls and cached probes do not change what a run observes."""

import errno
import json
from pathlib import Path

import pytest

from testbed.engines.virtual import probe_cache
from testbed.engines.virtual.guest import Guest
from testbed.network.model import Channel
from testbed.record.tables import TABLES
from testbed.spec.horizon import Horizon
from testbed.spec.run import FidelityConfig
from tests.support.guest import SCRIPTS, RunInGuest
from tests.support.small_runs import make_small_run, run_virtual, star


@pytest.mark.slow
def test_kernel_extensions(run_in_guest: RunInGuest) -> None:
    result = run_in_guest(SCRIPTS / "use_extensions.py")
    assert result["intact"]
    assert result["batch"] == [5, -errno.EBADF, 5, "hello", "EINVAL"]
    assert result["counters_agree"]
    assert result["wan_bytes"] == pytest.approx(1.3e6 * 1514 / 1448, rel=0.01)
    assert result["padding_mb"] < 50 / 8  # 1.5 kB of metadata for ten segments
    assert result["data_mb"] > 50


@pytest.mark.exhaustive
def test_cached_probe_changes_nothing(kernel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probe_cache, "get_cache_dir", lambda: tmp_path)
    monkeypatch.setattr(probe_cache, "MIN_CACHED_BYTES", 1)
    tasks, boot = [], Guest.boot
    monkeypatch.setattr(
        Guest, "boot", lambda self, task, *args, **kw: [tasks.append(task), boot(self, task, *args, **kw)]
    )
    plans, prepare = [], Guest.prepare
    monkeypatch.setattr(Guest, "prepare", lambda self, run, plan: plans.append(plan) or prepare(self, run, plan))
    network = star(Channel(20e6, 0.01, loss=0.02), Channel(10e6, 0.02))  # random loss depends on the kernel's state
    run = make_small_run(network=network, horizon=Horizon(2, 1, 0.8))
    strict = make_small_run(network=network, fidelity=FidelityConfig(goodput=1e-12))

    miss, hit, failed = (
        run_virtual(kernel, tmp_path / str(i), [spec])[0][0] for i, spec in enumerate((run, run, strict))
    )
    assert tasks == ["probe", "run", "run", "run"]
    for file in (*(miss.table_path(table).name for table in TABLES), "fidelity.json"):
        assert (miss.path / file).read_bytes() == (hit.path / file).read_bytes()
    goodputs = json.loads((hit.path / "fidelity.json").read_text())["goodputs"]
    checked = [flow["measured"] for flow in goodputs if flow["expected"]]
    assert checked == pytest.approx([10e6 * 1448 / 1514] * 2, rel=0.01)
    assert "out of tolerance" in str(failed.failure)

    (file,) = (tmp_path / "probes").iterdir()
    probe = probe_cache.CachedProbe(run, plans[0], kernel)
    assert probe.load() == goodputs
    for damaged in ("", "[]", "[1]", '[{"source": "w1"}]', "null"):
        file.write_text(damaged)
        assert probe.load() is None
