"""Tests of the cache of numerics digests."""

from itertools import count

from testbed.runner.cluster import fingerprint


def test_numerics_are_recomputed_on_another_machine_or_with_other_variables(tmp_path, monkeypatch):
    calls = count(1)
    boot_id = tmp_path / "boot_id"
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(fingerprint, "_BOOT_ID", boot_id)
    monkeypatch.setattr(fingerprint, "compute_numerics_fingerprint", lambda arithmetic: str(next(calls)))

    def read_digest():
        return fingerprint.compute_fingerprint(fingerprint.Scope((), False, False), None)[fingerprint.NUMERICS_KEY]

    assert [read_digest(), read_digest()] == ["1", "2"]  # the machine cannot be identified
    boot_id.write_text("first")
    assert [read_digest(), read_digest()] == ["3", "3"]
    boot_id.write_text("second")
    assert read_digest() == "4"
    monkeypatch.setenv("MKL_DEBUG_CPU_TYPE", "5")
    assert read_digest() == "5"
