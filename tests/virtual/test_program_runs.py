"""Tests for custom programs as runs of an experiment."""

import re
from pathlib import Path

import pytest
import yaml

from testbed.record.results import load
from tests.support.cli import VENV_PATH, run_cli, run_without_report

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}
programs:
  early: python3 report.py 2
  late: {run: python3 report.py 5, on: [w1, w2]}
horizon: {time: 20 s, target: 80%}
"""
REPORT = """
import json, os, socket, sys, time
every = int(sys.argv[1])
if os.environ["RANK"] == "0":
    server = socket.create_server(("", 7000))
    for number in (1, 2, 3):
        time.sleep(every)
        print("metric:", json.dumps({"accuracy": 0.3 * number, "samples": 100 * number, "heat": 36.6}))
    peer, _ = server.accept()
    while peer.recv(1 << 20):
        pass
else:
    time.sleep(1)
    socket.create_connection(("w1", 7000)).sendall(bytes(1_000_000))
"""


@pytest.fixture
def workdir(tmp_path: Path, kernel: Path) -> Path:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "report.py").write_text(REPORT)
    return tmp_path


def test_reported_metrics_are_recorded_and_compared(workdir: Path) -> None:
    result = run_cli(workdir, "run", "x.yaml")
    assert result.returncode == 0, result.stderr
    # The third report is 90%, after 3 x 2 s and 3 x 5 s.
    assert re.search(r"early reaches 80% first, in 6(\.0\d)? s\. late takes 15 s, 2\.5x as long", result.stdout)
    results = load(workdir / "results" / "x")
    early = results.of_run("early", 1)
    assert early.metrics["time"].tolist() == [pytest.approx(time, abs=0.02) for time in (2, 4, 6)]
    assert early.metrics["samples"].tolist() == [100, 200, 300]
    assert set(early.notes[early.notes["name"] == "heat"]["value"]) == {36.6}
    exits = early.notes[early.notes["name"] == "exit code"]
    assert exits["value"].tolist() == [0, 0] and exits["node"].tolist() == ["w2", "w1"]
    # 691 packets of 1,514 bytes on each link, plus the handshake and ACKs.
    last = early.links[early.links["time"] == early.links["time"].max()].set_index("port")["bytes"]
    assert last[["site2>hub", "hub>site1"]].tolist() == [pytest.approx(1.046e6, rel=0.01)] * 2
    output = (workdir / "results/x/early/seed=1/output.txt").read_text().splitlines()
    assert output[0].startswith("2.0") and output[0].endswith(
        'w1 | metric: {"accuracy": 0.3, "samples": 100, "heat": 36.6}'
    )
    assert (workdir / "results/x/early/seed=1/program-report.py").read_text() == REPORT

    # Runs are cached until a rerun is requested, which reproduces them, or the program changes.
    assert "already done" in run_without_report(workdir, "x.yaml").stdout
    (workdir / "x.yaml").write_text(EXPERIMENT.replace("  late:", "  # late:"))
    before = (workdir / "results/x/early/seed=1/links.parquet").read_bytes()
    assert run_without_report(workdir, "x.yaml", "--rerun-stale").returncode == 0
    assert (workdir / "results/x/early/seed=1/links.parquet").read_bytes() == before
    (workdir / "report.py").write_text(REPORT + "print('more')\n")
    assert "already done" not in run_without_report(workdir, "x.yaml").stdout


def test_mixes_algorithms_and_programs(workdir: Path) -> None:
    algorithms = """
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 20 ms}
algorithms: [allreduce]
"""
    text = EXPERIMENT.replace("target", "evaluate_every: 1 s, target").replace("  late:", "  # late:")
    (workdir / "x.yaml").write_text(text.replace("20 s", "8 s") + algorithms)
    result = run_cli(workdir, "run", "x.yaml")
    assert result.returncode == 0, result.stderr
    assert load(workdir / "results" / "x").done["algorithm"].tolist() == ["allreduce", "early"]
    assert not any(
        text in result.stdout + result.stderr for text in ("code differs", "different code", "different version")
    )


ERRORS = {
    "exit": ("sys.exit('no more memory')", "w1 exited with code 1; w2 exited with code 1"),
    "range": ("""print('metric: {"accuracy": 81}')""", '"accuracy" must be between 0 and 1'),
    "round": ("""print('metric: {"round": Infinity}')""", '"round" must be a non-negative integer'),
    "number": ("print('metric: 0.8')", 'expected a JSON object, such as metric: {"accuracy": 0.81}'),
    "syntax": ("print('metric: {')", "Expecting property name"),
}
"""A failing script and its message, by label."""


def test_reports_program_errors(workdir: Path) -> None:
    experiment = yaml.safe_load(EXPERIMENT)
    experiment["programs"] = {label: f"python3 -S {label}.py" for label in ERRORS}
    (workdir / "x.yaml").write_text(yaml.safe_dump(experiment))
    for label, (script, _) in ERRORS.items():
        (workdir / f"{label}.py").write_text(f"import sys\n{script}\n")
    assert run_cli(workdir, "run", "x.yaml").returncode == 1
    for label, (script, message) in ERRORS.items():
        failure = (workdir / f"results/x/{label}/seed=1/FAILED").read_text()
        assert message in failure.splitlines()[0]
        assert ("no more memory" in failure) == ("no more memory" in script)


def test_program_stopped_at_horizon_has_results(workdir: Path) -> None:
    (workdir / "x.yaml").write_text(EXPERIMENT.replace("20 s", "9 s").replace("  early:", "  # early:"))
    assert run_without_report(workdir, "x.yaml").returncode == 0
    late = load(workdir / "results" / "x").of_run("late", 1)
    assert late.metrics["time"].tolist() == [pytest.approx(5, abs=0.02)] and late.links["time"].max() == pytest.approx(
        9
    )


def test_programs_without_metrics_are_ranked_by_runtime(workdir: Path) -> None:
    (workdir / "report.py").write_text("import sys, time\ntime.sleep(int(sys.argv[1]))\n")
    result = run_cli(workdir, "run", "x.yaml")
    assert result.returncode == 0, result.stderr
    pattern = r"Order of completion: early after 2(\.0[0-4])? s, late after 5(\.0[0-4])? s\."
    assert re.search(pattern, result.stdout.replace("\n", " "))
    assert (workdir / "results/x/report.html").is_file()


@pytest.mark.parametrize(
    ("replacement", "message"),
    [
        (("python3 report.py 5", "pyhton3 report.py 5"), "late: programs[0]: pyhton3: command not found; "),
        (("late:", "l/te:"), 'x.yaml:5: programs["l/te"]: invalid label "l/te"; '),
        (("on: [w1, w2]", "on: [w1, w9]"), 'x.yaml:3: programs: "w9" is not a host of this network. '),
        (("python3 report.py 5", '""'), "x.yaml:5: programs.late.run: empty command; "),
        (
            ("{run: python3 report.py 5, on: [w1, w2]}", "[]"),
            "x.yaml:5: programs.late: expected a list of programs such as ",
        ),
    ],
)
def test_rejects_invalid_programs_before_running(workdir: Path, replacement: tuple[str, str], message: str) -> None:
    (workdir / "x.yaml").write_text(EXPERIMENT.replace(*replacement))
    for args in (["run"], ["check"]):
        result = run_cli(workdir, *args, "x.yaml", PATH=VENV_PATH)
        assert result.returncode == 2 and result.stderr.startswith(message), result.stderr
    assert not (workdir / "results").exists()


def test_sim_engine_rejects_programs(workdir: Path) -> None:
    result = run_cli(workdir, "run", "x.yaml", "--engine", "sim")
    assert result.returncode == 2 and result.stderr.startswith("x.yaml: programs need an emulated network; ")


def test_cluster_rejects_programs(workdir: Path) -> None:
    result = run_cli(workdir, "run", "x.yaml", "--cluster", "tcp://127.0.0.1:9")
    assert result.returncode == 2 and result.stderr == "programs can only run locally; omit --cluster\n"


def test_exec_requires_selecting_one_program(workdir: Path) -> None:
    result = run_cli(workdir, "exec", "x.yaml")
    assert result.returncode == 2 and "early, late" in result.stderr and "--only early" in result.stderr
    result = run_cli(workdir, "exec", "x.yaml", "--only", "early")
    assert result.returncode == 0 and result.stdout.count("metric:") == 3
