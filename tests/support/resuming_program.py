"""Programs that resume from any checkpoint that they can find."""

import sys
from pathlib import Path

from testbed.record.tables import read_rows
from tests.support.opened_files import write_files

SCRIPT = """\
import glob, json, os, sys, time

found = glob.glob("**/checkpoint.json", recursive=True)
step = max([json.load(open(name))["step"] for name in found], default=0)
for _ in range(3):
    time.sleep(0.1)
    step += 1
    print("metric:", json.dumps({"accuracy": step / 100, "images": len(os.listdir("images"))}), flush=True)
    with open("checkpoint.json", "w") as file:
        json.dump({"step": step, "arguments": sys.argv[1:]}, file)
"""
EXPERIMENT = f"""\
network: {{preset: star, workers: 1, links: {{bandwidth: 10 Mbit/s, rtt: 0 ms}}}}
programs:
  first: {sys.executable} -S resume.py --token made-up-4711
  second: {sys.executable} -S resume.py
horizon: {{time: 5 s, target: 90%}}
"""


def write_project(root: Path, settings: str = "") -> None:
    write_files(root, {"resume.py": SCRIPT, "x.yaml": EXPERIMENT + settings, "images/a.png": ""})


def read_steps(run_dir: Path) -> list[int]:
    return [round(100 * row["accuracy"]) for row in read_rows(run_dir / "metrics.parquet")]
