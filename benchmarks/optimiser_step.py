"""Compare the CPU time of a training step on each engine with that of a plain PyTorch loop.

    python benchmarks/optimiser_step.py [--engines sim virtual] [--algorithms nbsync ...] [--width 32] [--blocks 1]

The model is a transformer, trained with Muon, AdamW and a scheduler. A run's time is that of its compute process
and its guest, between two steps in mid run. The plain loop takes turns of ten steps with it, so that other load
affects both alike. Choose algorithms that take one optimiser step per gradient, as that loop does.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path

CODE = """
import os
import time

import psutil
import torch
from torch import nn
from torch.nn import functional as F

WIDTH, BLOCKS, STEPS, WARM_UP, TURN = {width}, {blocks}, {steps}, 50, 10

def load():
    tokens = torch.randint(128, (1008, 33), generator=torch.Generator().manual_seed(0))
    parts = tokens[8:], tokens[:8]
    return tuple(torch.utils.data.TensorDataset(part[:, :-1], part[:, 1:]) for part in parts)

class Block(nn.Module):
    def __init__(self):
        super().__init__()
        self.norms = nn.ModuleList(nn.LayerNorm(WIDTH) for _ in range(2))
        self.qkv, self.proj = nn.Linear(WIDTH, 3 * WIDTH), nn.Linear(WIDTH, WIDTH)
        self.mlp = nn.Sequential(nn.Linear(WIDTH, 4 * WIDTH), nn.GELU(), nn.Linear(4 * WIDTH, WIDTH))

    def forward(self, x):
        x = x + self.proj(F.scaled_dot_product_attention(*self.qkv(self.norms[0](x)).chunk(3, -1), is_causal=True))
        return x + self.mlp(self.norms[1](x))

class Transformer(nn.Module):
    def __init__(self):
        super().__init__()
        self.embedding, self.position = nn.Embedding(128, WIDTH), nn.Embedding(32, WIDTH)
        self.blocks = nn.Sequential(*(Block() for _ in range(BLOCKS)))
        self.norm, self.head = nn.LayerNorm(WIDTH), nn.Linear(WIDTH, 128)

    def forward(self, tokens):
        return self.head(self.norm(self.blocks(self.embedding(tokens) + self.position.weight)))

def optimisers(model, lr):
    hidden = [p for p in model.blocks.parameters() if p.ndim == 2]
    others = [p for p in model.parameters() if not any(p is matrix for matrix in hidden)]
    items = [torch.optim.Muon(hidden, lr), torch.optim.AdamW(others, lr)]
    return items, [torch.optim.lr_scheduler.CosineAnnealingLR(item, 10 * STEPS) for item in items]

def run_plain_loop():
    model = Transformer()
    items, schedulers = optimisers(model, 0.003)
    for inputs, targets in torch.utils.data.DataLoader(load()[0], 8, sampler=[i % 1000 for i in range(16 * STEPS)]):
        model.zero_grad()
        F.cross_entropy(model(inputs).flatten(0, 1), targets.flatten()).backward()
        for item in items + schedulers:
            item.step()
        yield

def read_cpu_time():
    processes = psutil.Process(int(os.environ["BENCHMARK_PID"])).children(recursive=True)
    guests = [process for process in processes if process.name().startswith("linux")]
    guests += [child for guest in guests for child in guest.children(recursive=True)]
    return time.process_time() + sum(sum(process.cpu_times()[:2]) for process in set(guests))

class Timed(Transformer):
    calls = 0

    def forward(self, tokens):
        if self.training and len(tokens) == 8:
            self.calls += 1
            self.measure(self.calls - WARM_UP)
        return super().forward(tokens)

    def measure(self, step):
        if step == 0:
            self.loop, self.plain = run_plain_loop(), 0.0
            next(self.loop)
            self.start = read_cpu_time()
        if 0 <= step < STEPS and step % TURN == 0:
            start = time.process_time()
            for _ in range(TURN):
                next(self.loop)
            self.plain += time.process_time() - start
        if step == STEPS:
            print("TIMES", (read_cpu_time() - self.start - self.plain) / STEPS, self.plain / STEPS, flush=True)
"""
EXPERIMENT = """
network: {{preset: star, workers: 3, links: {{bandwidth: 100 Mbit/s, rtt: 200 ms}}}}
workload: {{data: ./task.py:load, model: ./task.py:Timed, optimizer: ./task.py:optimisers, batch_size: 8, lr: 0.003}}
compute: {{step: 100 ms}}
algorithms: [{algorithms}]
horizon: {{samples: {samples}, evaluate_every: 1 h}}
torch: {{processes: 1}}
engine: {engine}
"""


def measure(directory: Path, engine: str, algorithms: list[str], steps: int) -> None:
    """Run the algorithms in turn, and print their times."""
    text = EXPERIMENT.format(algorithms=", ".join(algorithms), samples=8 * (steps + 200), engine=engine)
    (directory / f"{engine}.yaml").write_text(text)
    command = [sys.executable, "-m", "testbed", "run", f"{engine}.yaml", "--jobs", "1"]
    environment = {**os.environ, "BENCHMARK_PID": str(os.getpid())}
    subprocess.run(command, cwd=directory, env=environment, check=True, stdout=subprocess.DEVNULL, timeout=3600)
    for algorithm in algorithms:
        logs = (directory / "results" / engine / algorithm).rglob("*.log")
        line = next(line for log in logs for line in log.read_text().splitlines() if "TIMES" in line)
        step, plain = map(float, line.split()[-2:])
        print(f"{engine:8} {algorithm:8} {1e3 * step:6.2f} ms, plain {1e3 * plain:6.2f} ms, ratio {step / plain:.2f}")


def main() -> None:
    """Measure each engine."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--engines", nargs="+", default=["sim", "virtual"])
    parser.add_argument("--algorithms", nargs="+", default=["nbsync", "diloco", "fedavg"])
    parser.add_argument("--width", type=int, default=32)
    parser.add_argument("--blocks", type=int, default=1)
    parser.add_argument("--steps", type=int, default=500)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        (Path(directory) / "task.py").write_text(CODE.format(**vars(arguments)))
        for engine in arguments.engines:
            measure(Path(directory), engine, arguments.algorithms, arguments.steps)


if __name__ == "__main__":
    main()
