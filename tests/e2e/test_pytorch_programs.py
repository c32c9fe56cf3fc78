"""Tests that the configured step times apply to unmodified PyTorch programs."""

import re
from pathlib import Path

import pytest

from tests.support.cli import VENV_PATH, run_cli

NETWORK = """
network: {preset: star, workers: 3, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}
compute: {step: 40 ms, slowdown: [1, 1, 3], changes: [{at: 1 s, worker: w1, slowdown: 2}]}
"""
SCRIPT = """
import time
launched = time.monotonic()
import torch
model = torch.nn.Linear(4, 2)
optimiser = torch.optim.SGD(model.parameters(), lr=0.1)
for begin in (0.5, 1.5):
    time.sleep(max(0, launched + begin - time.monotonic()))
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
time.sleep(1)  # interpreter shutdown takes virtual time on the shared CPU, which would delay the other hosts
"""


@pytest.mark.parametrize("launcher", [["python"], ["python", "-u"]], ids=["warm start", "cold start"])
def test_steps_take_configured_time(tmp_path: Path, launcher: list[str]) -> None:
    (tmp_path / "net.yaml").write_text(NETWORK)
    (tmp_path / "steps.py").write_text(SCRIPT)
    result = run_cli(
        tmp_path, "exec", "net.yaml", "--hosts", "server,w1,w3", "--", *launcher, "steps.py", PATH=VENV_PATH
    )
    assert result.returncode == 0, result.stderr
    durations = {
        host: [float(seconds) for seconds in re.findall(rf"^{host} *\| took (\S+)$", result.stdout, re.MULTILINE)]
        for host in ("server", "w1", "w3")
    }
    # Five steps of 0 ms on the server, 40 ms on w1 (80 ms after 1 s) and 120 ms on w3. Evaluation takes no time.
    assert durations == {"server": [0, 0, 0], "w1": [0.2, 0.4, 0], "w3": [0.6, 0.6, 0]}
