"""Programs of one's own as runs of an experiment: what they leave, and how they compare."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.record.results import load
from tests.support.cli import ACTIVATED, command

EXPERIMENT = """
network: {preset: star, workers: 2, links: {rate: 10 Mbit/s, rtt: 40 ms}}
programs:
  early: python3 report.py 2
  late: {run: python3 report.py 5, on: [w1, w2]}
horizon: {time: 20 s, target: 80 %}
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
def folder(tmp_path: Path, kernel: Path) -> Path:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "report.py").write_text(REPORT)
    return tmp_path


def test_what_programs_report_is_compared(folder: Path) -> None:
    done = command(folder, "run", "x.yaml")
    assert done.returncode == 0, done.stderr
    # 90 % is the third report: after 3 x 2 s and 3 x 5 s.
    assert "early reaches 80 % first: 6.0 s, 2.50x faster than late" in done.stdout.replace("\n", " ")
    found = load(folder / "results" / "x")
    early = found.of_run("early", 1)
    assert early.metrics["time"].tolist() == [pytest.approx(time, abs=0.02) for time in (2, 4, 6)]
    assert early.metrics["samples"].tolist() == [100, 200, 300]
    assert set(early.notes[early.notes["name"] == "heat"]["value"]) == {36.6}
    ended = early.notes[early.notes["name"] == "exit code"]
    assert ended["value"].tolist() == [0, 0] and ended["node"].tolist() == ["w2", "w1"]
    # 691 packets of 1,514 bytes, on the way in and out; connecting and answering adds a few per cent.
    last = early.links[early.links["time"] == early.links["time"].max()].set_index("port")["bytes"]
    assert last[["site2>hub", "hub>site1"]].tolist() == [pytest.approx(1.046e6, rel=0.01)] * 2
    written = (folder / "results/x/early/seed=1/output.txt").read_text().splitlines()
    assert written[0].startswith("2.0") and written[0].endswith(
        'w1 | metric: {"accuracy": 0.3, "samples": 100, "heat": 36.6}'
    )
    assert (folder / "results/x/early/seed=1/program-report.py").read_text() == REPORT

    # A second time nothing runs, unless it is asked for, and then to the same numbers; or the program has changed.
    assert "done already" in command(folder, "run", "x.yaml").stdout
    before = (folder / "results/x/early/seed=1/links.parquet").read_bytes()
    assert command(folder, "run", "x.yaml", "--again").returncode == 0
    assert (folder / "results/x/early/seed=1/links.parquet").read_bytes() == before
    (folder / "report.py").write_text(REPORT + "print('more')\n")
    assert "done already" not in command(folder, "run", "x.yaml").stdout


def test_algorithms_and_programs_stand_in_one_comparison(folder: Path) -> None:
    algorithms = """
workload: {data: digits, model: softmax, batch: 32, lr: 0.1}
compute: {step: 20 ms}
algorithms: [allreduce]
"""
    text = EXPERIMENT.replace("target", "evaluate_every: 1 s, target").replace("  late:", "  # late:")
    (folder / "x.yaml").write_text(text + algorithms)
    done = command(folder, "run", "x.yaml")
    assert done.returncode == 0, done.stderr
    assert load(folder / "results" / "x").done["algorithm"].tolist() == ["allreduce", "early"]
    assert "other code" not in done.stdout + done.stderr


@pytest.mark.parametrize(
    ("script", "fault"),
    [
        ("sys.exit('no more memory')", "w1 ended with 1; w2 ended with 1"),
        ("""print('metric: {"accuracy": 81}')""", '"accuracy" is a share from 0 to 1'),
        ("""print('metric: {"round": Infinity}')""", '"round" counts, so it is a whole number'),
        ("print('metric: 0.8')", 'write an object, like metric: {"accuracy": 0.81}'),
        ("print('metric: {')", "Expecting property name"),
    ],
)
def test_a_run_fails_with_what_its_program_says(folder: Path, script: str, fault: str) -> None:
    (folder / "report.py").write_text(f"import sys\n{script}\n")
    done = command(folder, "run", "x.yaml")
    assert done.returncode == 1
    told = (folder / "results/x/early/seed=1/FAILED").read_text()
    assert fault in told.splitlines()[0]
    assert ("no more memory" in told) == ("no more memory" in script)


def test_who_still_runs_at_the_horizon_has_a_result(folder: Path) -> None:
    (folder / "x.yaml").write_text(EXPERIMENT.replace("20 s", "9 s"))
    assert command(folder, "run", "x.yaml").returncode == 0
    late = load(folder / "results" / "x").of_run("late", 1)
    assert late.metrics["time"].tolist() == [pytest.approx(5, abs=0.02)] and late.links["time"].max() == pytest.approx(
        9
    )


def test_programs_that_report_nothing_are_compared_by_their_ends(folder: Path) -> None:
    (folder / "report.py").write_text("import sys, time\ntime.sleep(int(sys.argv[1]))\n")
    done = command(folder, "run", "x.yaml")
    assert done.returncode == 0, done.stderr
    assert "They ended in this order: early after 2.0 s, late after 5.0 s." in done.stdout.replace("\n", " ")
    assert (folder / "results/x/report.html").is_file()


@pytest.mark.parametrize(
    ("changed", "message"),
    [
        (("python3 report.py 5", "pyhton3 report.py 5"), "late: programs[0]: there is no program pyhton3; "),
        (("late:", "l/te:"), 'x.yaml:5: programs["l/te"]: "l/te" cannot name a folder; '),
        (("on: [w1, w2]", "on: [w1, w9]"), 'x.yaml:3: programs: "w9" is not a host of this network. '),
        (("python3 report.py 5", '""'), "x.yaml:5: programs.late.run: an empty command runs nothing; "),
        (
            ("{run: python3 report.py 5, on: [w1, w2]}", "[]"),
            "x.yaml:5: programs.late: an empty list is not a list of programs; ",
        ),
    ],
)
def test_what_cannot_run_is_refused_before_anything_starts(
    folder: Path, changed: tuple[str, str], message: str
) -> None:
    (folder / "x.yaml").write_text(EXPERIMENT.replace(*changed))
    for words in (["run"], ["check"]):
        done = command(folder, *words, "x.yaml", PATH=ACTIVATED)
        assert done.returncode == 2 and done.stderr.startswith(message), done.stderr
    assert not (folder / "results").exists()


def test_a_simulated_network_has_no_place_for_programs(folder: Path) -> None:
    done = command(folder, "run", "x.yaml", "--engine", "sim")
    assert done.returncode == 2 and done.stderr.startswith("x.yaml: programs need an emulated network; ")


def test_a_cluster_gets_no_programs(folder: Path) -> None:
    done = command(folder, "run", "x.yaml", "--cluster", "tcp://127.0.0.1:9")
    assert done.returncode == 2 and done.stderr == "programs of your own run on this machine; leave out --cluster\n"


def test_a_trial_of_one_of_several_names_it(folder: Path) -> None:
    done = command(folder, "exec", "x.yaml")
    assert done.returncode == 2 and "early, late" in done.stderr and "--only early" in done.stderr
    done = command(folder, "exec", "x.yaml", "--only", "early")
    assert done.returncode == 0 and done.stdout.count("metric:") == 3
