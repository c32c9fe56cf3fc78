"""`testbed what-if` on an experiment whose speedups follow from its step times."""

import math
import shlex
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

import testbed as tb
from testbed.analysis.measures.inference.speedup import Speedup
from testbed.record.results import load
from testbed.tools.what_if.findings import AlgorithmGains, Gain, read_findings
from testbed.tools.what_if.measurement import Times
from testbed.tools.what_if.text import describe_gains
from tests.support.cli import run_cli

# A round takes the 3 s of w2. If w2 is twice as fast, it takes the 2 s of w1, and if both are, 1.5 s.
FILE = """
network:
  preset: star
  workers: 2
  links: [{bandwidth: 20 Mbit/s, rtt: 1 ms}, {bandwidth: 100 Mbit/s, rtt: 1 ms}]
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.000001}
compute: {step: 1 s, slowdown: [2, 3]}
algorithms: [ssgd]
tune: {lr: [0.2, 0.3]}
horizon: {time: 300 s, evaluate_every: 0.5 s, target: 80%, until_target: true}
engine: sim
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory) -> Path:
    directory = tmp_path_factory.mktemp("what-if")
    (directory / "x.yaml").write_text(FILE)
    return directory


@pytest.fixture(scope="module")
def output(project) -> str:
    done = run_cli(project, "what-if", "x.yaml", "--seeds", "2", "-j", "1")
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_speedups_follow_from_the_step_times(project, output):
    table = pd.read_csv(project / "results/x-what-if/what_if.csv", index_col="relax")
    screened = table["throughput_speedup"]
    assert screened["{compute: 2, workers: [w2]}"] == pytest.approx(1.5, rel=0.01)
    assert screened["{latency: 2}"] == pytest.approx(1, rel=0.01)
    (busiest,) = (relax for relax in table.index if "between" in relax)
    assert "site1" in busiest
    # Only the tuned learning rate reaches the target.
    confirmed = table["speedup"].dropna().to_dict()
    assert confirmed.pop("{compute: 2}") == pytest.approx(2, rel=0.01)
    assert confirmed == pytest.approx(dict.fromkeys(confirmed, 1), rel=0.01)
    assert "Doubling the speed of all workers makes SSGD 2.00x" in output


def test_printed_command_applies_the_change(project, output):
    command = next(shlex.split(line) for line in output.splitlines() if line.startswith("  testbed run"))
    done = run_cli(project, *command[1:], "--dry-run")
    assert done.returncode == 0, done.stderr
    assert "relax={compute: 2}" in command


@pytest.mark.exhaustive
def test_python_resumes_the_command(project, output):
    def list_runs() -> dict[Path, int]:
        return {path: path.stat().st_mtime_ns for path in project.rglob("DONE")}

    before = list_runs()
    result = tb.what_if(project / "x.yaml", seeds=2, results=project / "results", progress=False)
    assert list_runs() == before
    assert result.best == {"ssgd": {"compute": 2}}
    assert "time to 80%" in str(result) and "samples per second only" in str(result)
    bar = max(result.plot().axes[0].patches, key=lambda patch: patch.get_width())
    assert bar.get_x() + bar.get_width() == pytest.approx(result.table["speedup"].max())


@pytest.mark.exhaustive
def test_report_shows_findings_of_the_same_settings(project, output):
    assert run_cli(project, "run", "x.yaml", "-j", "1").returncode == 0
    assert "What would make it faster" in (project / "results/x/report.html").read_text()
    results = load(project / "results/x")
    run = results.specs["ssgd", 1]
    for edit in ({"compute": replace(run.compute, step=2.0)}, {"horizon": replace(run.horizon, target=0.7)}):
        assert read_findings(replace(results, specs={("ssgd", 1): replace(run, **edit)})) is None


@pytest.mark.parametrize(
    ("options", "message"), [({}, "select one"), ({"factor": 1}, "factor"), ({"seeds": 0}, "seeds")]
)
def test_invalid_request_writes_nothing(options, message, tmp_path):
    (tmp_path / "x.yaml").write_text(FILE + "matrix: {compute.step: [1 s, 2 s]}")
    with pytest.raises(tb.UserError, match=message):
        tb.what_if(tmp_path / "x.yaml", results=tmp_path / "results", **options)
    assert not (tmp_path / "results").exists()


def test_seeds_are_paired_and_misses_are_bounds():
    changed = Times("time", [5, 20, 40], 100)
    assert changed.compare(Times("time", [10, 40, 80], 100)).interval == pytest.approx((2, 2))
    missed = Times("time", [math.inf] * 3, 100)
    assert changed.compare(missed) == Speedup(5, ">")
    assert missed.compare(missed) is None


def test_free_change_leads_and_latency_is_never_the_best():
    latency = Gain("halving latency", "[{server: a}, {latency: 2}]", speedup=Speedup(2), time=6)
    paid = Gain("doubling all bandwidth", "{bandwidth: 2}", speedup=Speedup(1.5), time=8)
    free = Gain("using BBR", "[{latency: 2}, {tcp: {congestion: bbr}}]", speedup=Speedup(1.2), time=10)
    algorithm = AlgorithmGains("ssgd", "SSGD", "time to 80%", 12, (latency, paid, free), "")
    assert algorithm.best is paid
    assert describe_gains(algorithm).startswith("Using BBR makes SSGD")
    assert replace(algorithm, gains=(latency,)).best is None


def test_throughput_alone_is_not_recommended():
    gain = Gain("doubling the speed of all workers", "{compute: 2}", False, Speedup(2), Speedup(0.9), 11.1)
    algorithm = AlgorithmGains("asgd", "ASGD", "time to 80%", 10, (gain,), "")
    assert algorithm.best is None
    assert describe_gains(algorithm).startswith("No single change")
