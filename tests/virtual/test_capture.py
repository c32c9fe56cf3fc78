"""Tests of `testbed run --pcap`, with tshark as the reader."""

import json
import shutil
import subprocess
from pathlib import Path

import pandas as pd
import pytest

from testbed.record.run_dir import RunDir
from testbed.spec.network.topology import parse_topology
from tests.support.cli import run_without_report
from tests.support.guest import SCRIPTS, RunInGuest, write_plan
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network:
  sites: {east: {hosts: [s1, w1]}, west: {hosts: [w2]}}
  links: [{between: [east, west], bandwidth: 2 Mbit/s, delay: 20 ms, loss: 1%}]
  server: s1
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
horizon: {time: 3 s, evaluate_every: 1 s, target: 50%}
"""
RUN = "results/wan/ssgd/seed=1"
MIDNIGHT = pd.Timestamp("2000-01-01", tz="UTC").timestamp()


@pytest.fixture(scope="module")
def directory(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory in which the experiment was run, copied to `plain`, and run again with captures."""
    path = tmp_path_factory.mktemp("pcap")
    (path / "wan.yaml").write_text(EXPERIMENT)
    result = run_without_report(path, "wan.yaml")
    assert result.returncode == 0, result.stderr
    shutil.copytree(path / RUN, path / "plain")
    result = run_without_report(path, "wan.yaml", "--pcap", "east-west", "--pcap", "w2")
    assert result.returncode == 0, result.stderr
    assert "repeating 1 finished run" in result.stderr
    assert "r_east+r_west.pcap" in result.stdout + result.stderr
    return path


def test_capture_changes_no_result(directory: Path) -> None:
    tables = [path.name for path in (directory / "plain").glob("*.parquet")]
    assert "messages.parquet" in tables
    for name in [*tables, "spec.yaml"]:
        assert (directory / RUN / name).read_bytes() == (directory / "plain" / name).read_bytes(), name


@pytest.mark.skipif(not shutil.which("tshark"), reason="needs tshark: testbed/setup/packages.sh capture")
def test_tshark_sees_the_times_of_the_tables(directory: Path) -> None:
    command = ["tshark", "-n", "-r", str(directory / RUN / "w2+r_west.pcap"), "-T", "fields", "-E", "header=y"]
    for field in ("frame.time_epoch", "ip.src", "tcp.len", "tcp.analysis.initial_rtt"):
        command += ["-e", field]
    with (directory / "packets.tsv").open("w") as file:
        subprocess.run(command, stdout=file, check=True, timeout=TIMEOUT)
    packets = pd.read_csv(directory / "packets.tsv", sep="\t")
    times = packets["frame.time_epoch"] - MIDNIGHT
    assert times.is_monotonic_increasing
    assert packets["tcp.analysis.initial_rtt"].min() == pytest.approx(0.040, abs=0.001)
    messages = pd.read_parquet(RunDir(directory / RUN).table_path("messages"))
    received = messages[messages.target == "w2"].dropna(subset="arrived")
    is_incoming = (packets["ip.src"] != "10.1.0.2") & (packets["tcp.len"] > 0)
    assert len(received) > 10
    for arrival, size in zip(received.arrived, received.bytes, strict=True):
        last_frame = (size - 1) % 1448 + 1 + 66  # the receiver waits for its transmission time
        assert (times[is_incoming] + 8 * last_frame / 2e6 - arrival).abs().min() < 1e-4
    assert packets["tcp.len"][is_incoming].sum() == pytest.approx(received.bytes.sum(), rel=0.1)


def test_captured_run_is_kept(directory: Path) -> None:
    result = run_without_report(directory, "wan.yaml", "--pcap", "east>west")
    assert "already done" in result.stdout + result.stderr


def test_size_is_bounded(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    star = {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "10 ms"}}
    plan = write_plan(tmp_path, parse_topology(star, []).network)
    run_in_guest(SCRIPTS / "overflow_capture.py", plan)
    summary = json.loads((tmp_path / "captures.json").read_text())["full.pcap"]
    assert (summary["packets"], summary["omitted"]) == (100, 30)
    assert (tmp_path / "full.pcap").stat().st_size == 24 + 100 * (16 + 94)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--pcap", "east-wets"], "east-west"),
        (["--pcap", "w2", "--engine", "sim"], "use --engine virtual"),
        (["--pcap", "w2", "--cluster", "tcp://127.0.0.1:1", "--dry-run"], "omit --cluster"),
    ],
)
def test_impossible_capture_is_refused(tmp_path: Path, options: list[str], message: str) -> None:
    (tmp_path / "wan.yaml").write_text(EXPERIMENT)
    result = run_without_report(tmp_path, "wan.yaml", *options)
    assert result.returncode == 2 and message in result.stderr
    assert not (tmp_path / "results").exists()
