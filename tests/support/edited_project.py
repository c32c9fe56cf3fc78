"""A tiny experiment file that a test edits and runs repeatedly."""

from contextlib import ExitStack
from pathlib import Path
from unittest.mock import patch

import yaml

from testbed.runner.events import Listener
from testbed.runner.experiment import ExecutionOptions, run_experiment
from testbed.runner.loading import read_experiment

MINE = "./mine.py"
ALGORITHM = """
from dataclasses import dataclass
from itertools import count

from testbed.api import Algorithm


class Mine(Algorithm):
    reference = "Doe & Roe, 2030"

    @dataclass(frozen=True)
    class Hyper:
        steps: int = STEPS

    async def worker(self, node):
        model = node.initial_model()
        for version in count(1):
            model = await node.train(model, steps=self.hyper.steps)
            model = await node.all_reduce(node.workers, "models", model) / len(node.workers)
            node.snapshot(model, version)
"""
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 60 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 50 ms}
algorithms: [fedavg, ssgd]
seeds: [1]
horizon: {time: 2 s, evaluate_every: 0.2 s, target: 60%}
engine: sim
"""


class Project:
    """The file `x.yaml` and the algorithm `mine.py` in a directory."""

    def __init__(self, directory: Path, draws: bool = False, **sections) -> None:
        self.directory = directory
        self.file = directory / "x.yaml"
        self.root = directory / "results" / "x"
        self.draws = draws
        self.content = yaml.safe_load(EXPERIMENT)
        self.edit(**sections)
        self.write_algorithm(steps=3)

    def edit(self, **sections) -> None:
        """Replace top-level keys, and remove those that are None."""
        self.content = {key: value for key, value in (self.content | sections).items() if value is not None}
        self.file.write_text(yaml.safe_dump(self.content))

    def write_algorithm(self, steps: int) -> None:
        (self.directory / MINE).write_text(ALGORITHM.replace("STEPS", str(steps)))

    def run(self, *settings: str, only=(), results: str = "results", listener=None, **options):
        """Do what `testbed run` does, and return the comparison that it prints."""
        sweep = read_experiment(self.file, only=only, settings=settings, results=self.directory / results)
        listener = listener or Listener()
        with ExitStack() as stack:
            if not self.draws:
                stack.enter_context(patch("testbed.runner.experiment.write_report", return_value=()))
            outcome = run_experiment(sweep, self.directory / results, ExecutionOptions(jobs=1, **options), listener)
        assert not outcome.num_failed
        return outcome.comparison
