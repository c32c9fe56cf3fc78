"""Plants a made-up marker in every channel for private values, and searches every output for it."""

import gzip
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import quote
from urllib.request import urlopen

import pandas as pd
import pytest

from tests.support.cli import run_cli, run_without_report
from tests.support.timeout import TIMEOUT
from tests.support.web_server import serve_results

pytestmark = [pytest.mark.exhaustive, pytest.mark.usefixtures("kernel")]
EXPERIMENT = """
network: {preset: star, workers: 1, links: {bandwidth: 10 Mbit/s, rtt: 10 ms}}
programs:
  client:
    run: DB_PASSWORD=PLANTED-inline sh client.sh .env client.key records.csv
    env: {WANDB_API_KEY: PLANTED-file, SITE: null, MAX_TOKENS: 131072, TOKENIZERS_PARALLELISM: false}
horizon: {time: 5 s, target: 80%}
"""
MATRIX = "matrix: {programs.client.env.AXIS_SECRET: [PLANTED-first, PLANTED-second]}\n"
PROGRAM = """
cat "$@" > /dev/null
env
echo "received ${DB_PASSWORD#*-} ${WANDB_API_KEY#*-} ${SITE#*-} ${HF_TOKEN#*-} ${AXIS_SECRET#*-}"
sleep 1
echo 'metric: {"accuracy": 0.9, "'$SITE'": 1}'
test -z "$FAIL" || echo "metric: $WANDB_API_KEY was refused"
"""
SETTING = ("--set", "programs.client.env.HF_TOKEN=PLANTED-set")
NOTEBOOK = """
import os
import testbed as tb
from tests.support.cli import call_without_report

class Idea(tb.Algorithm):
    async def worker(self, node):
        print(HEADERS)
        node.log("length", len(HEADERS["Authorization"]))
        model = node.initial_model()
        for version in range(1, 1000):
            model = await node.train(model, steps=10)
            node.snapshot(model, version)

for index, engine in enumerate(["sim", "sim", "virtual"]):
    HEADERS = {"Authorization": os.environ["SITE"] + "!" * index}
    experiment = {
        "name": f"notebook{index}", "engine": engine, "algorithms": [Idea], "compute": {"step": "10 ms"},
        "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "10 ms"}},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1},
        "horizon": {"time": "1 s", "evaluate_every": "0.5 s", "target": "80%"},
    }
    if engine == "virtual":
        experiment["programs"] = {"run": "env", "env": ["API_KEY=" + os.environ["SITE"]]}
    call_without_report(tb.run, experiment, jobs=1, progress=False)
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "client.sh").write_text(PROGRAM)
    for name in (".env", "client.key", "records.csv"):
        (tmp_path / name).write_text("VALUE=PLANTED-input\n")
    return tmp_path


def search_files(root: Path) -> list[str]:
    """Return the paths that have the marker in their name or their content."""
    found = []
    assert any(root.iterdir())
    for path in root.rglob("*"):
        content = path.read_bytes() if path.is_file() else b""
        if path.suffix == ".parquet":
            content += pd.read_parquet(path).to_csv().encode()
        elif path.suffix == ".gz":
            content = gzip.decompress(content)
        if b"PLANTED" in content or "PLANTED" in path.name:
            found.append(str(path.relative_to(root)))
    return found


def search_dashboard(results: Path) -> list[str]:
    """Return the pages and files that the dashboard serves with the marker."""
    paths = [path.relative_to(results) for path in results.rglob("*")]
    pages = [quote(str(path)) for path in paths if not path.name.startswith(".")]
    found = []
    with serve_results(results) as address:
        for page in ("", *pages):
            with urlopen(f"{address.rstrip('/')}/{page}", timeout=TIMEOUT) as response:
                if b"PLANTED" in response.read():
                    found.append(page)
    return found


def run_checked(project: Path, *arguments: str, code: int = 0, **environment: str) -> str:
    """Run a command, check its exit code and that it does not print the marker, and return its output."""
    if arguments[0] == "run":
        result = run_without_report(project, *arguments[1:], **environment)
    else:
        result = run_cli(project, *arguments, **environment)
    output = result.stdout + result.stderr
    assert result.returncode == code, output
    assert "PLANTED" not in output
    return output


def test_programs(project: Path) -> None:
    (project / "x.yaml").write_text(EXPERIMENT + MATRIX)
    command = ("run", "x.yaml", *SETTING)
    assert "SITE is passed by name, but is not set" in run_checked(project, *command, code=2)
    run_checked(project, *command, SITE="PLANTED-name")
    run_dir = project / "results/x/AXIS_SECRET=hidden-2/client/seed=1"
    assert "received inline file name set second" in (run_dir / "output.txt").read_text()
    for name in ("spec.yaml", "output.txt"):
        assert "MAX_TOKENS=131072" in (run_dir / name).read_text()
    assert "already done" in run_checked(project, *command, SITE="PLANTED-name")
    run_checked(project, "report", "x.yaml", *SETTING)  # needs no variable
    run_checked(project, "trace", str(run_dir))

    assert "env.SITE: <hidden> -> <another value>" in run_checked(project, *command, code=2, SITE="PLANTED-other")
    failing = ("--replace", "--only", "AXIS_SECRET=PLANTED-first", "--set", "programs.client.env.FAIL=1")
    assert "<hidden> was refused" in run_checked(project, *command, *failing, code=1, SITE="PLANTED-other")
    assert (project / "results/x-replaced-1/report.html").exists()
    assert search_files(project / "results") == []
    assert search_dashboard(project / "results") == []


def test_exec_passes_variables_without_storing_them(project: Path) -> None:
    (project / "client.sh").write_text(PROGRAM.replace("env\n", "").partition("sleep")[0])
    before = search_files(project)
    options = ("--env", "SITE=PLANTED-option", "--env", "HF_TOKEN")
    assert "received inline file option name" in run_checked(
        project, "exec", "x.yaml", *options, HF_TOKEN="PLANTED-name"
    )
    assert search_files(project) == before


def test_older_results_resume_and_are_masked(project: Path) -> None:
    (project / "x.yaml").write_text(EXPERIMENT.replace("null", "north"))
    run_checked(project, "run", "x.yaml", *SETTING)
    root = project / "results/x"
    stored = ["client/seed=1/output.txt", "client/seed=1/spec.yaml"]
    for file in (root / name for name in stored):  # as earlier versions wrote them
        for name, value in {"DB_PASSWORD": "inline", "WANDB_API_KEY": "file", "HF_TOKEN": "set"}.items():
            file.write_text(re.sub(rf"{name}=\S+", f"{name}=PLANTED-{value}", file.read_text()))
    (root / "invocation.json").write_text(json.dumps({"repeat": f"testbed run x.yaml {' '.join(SETTING)} --results b"}))

    assert "already done" in run_checked(project, "run", "x.yaml", *SETTING)
    assert "env.HF_TOKEN" in run_checked(project, "run", "x.yaml", "--set", SETTING[1] + "2", code=2)
    run_checked(project, "report", "results/x")
    assert search_dashboard(project / "results") == []
    assert "earlier" not in run_checked(project, "run", "x.yaml", *SETTING, "--set", "seeds=[1, 2]")
    for tracker in ("tensorboard", "wandb", "mlflow"):
        run_checked(project, "export", "results/x", "--to", tracker)
    assert sorted(search_files(root)) == stored


def test_older_directory_with_a_credential_opens_and_is_replaced(project: Path) -> None:
    (project / "x.yaml").write_text(EXPERIMENT.replace("null", "north") + MATRIX.replace(", PLANTED-second", ""))
    assert run_without_report(project, "x.yaml").returncode == 0
    root = project / "results/x"
    (masked,) = root.glob("AXIS_SECRET=*")
    spec = masked.rename(root / "AXIS_SECRET=PLANTED-first") / "client/seed=1/spec.yaml"
    spec.write_text(re.sub(r"AXIS_SECRET=\S+", "AXIS_SECRET=PLANTED-first", spec.read_text()))
    stored = spec.read_text()
    assert run_cli(project, "report", "results/x").returncode == 0
    for name in ("report.html", "sweep.csv"):
        assert "PLANTED" not in (root / name).read_text()

    refused = run_without_report(project, "x.yaml")
    assert refused.returncode == 2 and "--replace" in refused.stderr and "PLANTED" not in refused.stderr
    assert run_without_report(project, "x.yaml", "--replace").returncode == 0
    assert (project / "results/x-replaced-1" / spec.relative_to(root)).read_text() == stored
    assert [path.name for path in root.glob("AXIS_SECRET=*")] == [masked.name]


def test_globals_of_a_script(project: Path) -> None:
    (project / "script.py").write_text(NOTEBOOK)
    environment = os.environ | {"SITE": "PLANTED-global", "PYTHONPATH": str(Path(__file__).parents[2])}
    subprocess.run([sys.executable, "script.py"], cwd=project, env=environment, check=True, timeout=TIMEOUT)
    for index in range(3):
        run_dir = project / f"results/notebook{index}/idea/seed=1"
        notes = pd.read_parquet(run_dir / "notes.parquet")
        assert set(notes.loc[notes["name"] == "length", "value"]) == {len("PLANTED-global") + index}
        assert "{'Authorization': '<hidden>'}" in (run_dir / "output.log").read_text()
    assert search_files(project / "results") == []
