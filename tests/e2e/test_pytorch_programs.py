"""PyTorch programs that know nothing of the testbed: their steps take the time that an experiment gives each worker."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.cli import ACTIVATED, command

NETWORK = """
network: {preset: star, workers: 3, links: {rate: 10 Mbit/s, rtt: 40 ms}}
compute: {step: 40 ms, slowdown: [1, 1, 3], changes: [{at: 1 s, worker: w1, slow: 2}]}
"""
STEPS = """
import time, torch
model = torch.nn.Linear(4, 2)
optimiser = torch.optim.SGD(model.parameters(), lr=0.1)
for begin in (0.5, 1.5):
    time.sleep(max(0, begin - time.monotonic() % 100 + FIRST))
    start = time.monotonic()
    for step in range(5):
        optimiser.zero_grad()
        model(torch.ones(1, 4)).sum().backward()
        optimiser.step()
    print("took", round(time.monotonic() - start, 3))
model.eval()
start = time.monotonic()
model(torch.ones(1, 4))
print("took", round(time.monotonic() - start, 3))
"""


@pytest.mark.parametrize("launcher", [["python"], ["python", "-u"]], ids=["one import for all", "one each"])
def test_steps_take_as_long_as_each_workers(tmp_path: Path, launcher: list[str]) -> None:
    # The clock of a guest begins at its boot, and programs start some 11 s later.
    (tmp_path / "net.yaml").write_text(NETWORK)
    (tmp_path / "steps.py").write_text(STEPS.replace("FIRST", "11.1"))
    done = command(tmp_path, "exec", "net.yaml", "--on", "server,w1,w3", "--", *launcher, "steps.py", PATH=ACTIVATED)
    assert done.returncode == 0, done.stderr
    took = {
        host: [float(seconds) for seconds in re.findall(rf"^{host} *\| took (\S+)$", done.stdout, re.MULTILINE)]
        for host in ("server", "w1", "w3")
    }
    # Five steps: none on the server; 40 ms on w1, and twice that from 1 s on; 120 ms on w3. Evaluating takes no time.
    assert took == {"server": [0, 0, 0], "w1": [0.2, 0.4, 0], "w3": [0.6, 0.6, 0]}
