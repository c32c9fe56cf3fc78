"""Generated recipes of federated training, and a plain loop that gives their rounds and learning rates."""

import math
import random
from dataclasses import dataclass

import numpy as np

BATCH_SIZE = 10
LR = 0.1
NUM_SAMPLES = 1438
NUM_WORKERS = 6
NETWORK = {
    "sites": {"near": {"hosts": ["server", "w1", "w2", "w3"]}, "far": {"hosts": ["w4", "w5", "w6"]}},
    "links": [{"between": ["near", "far"], "bandwidth": "20 Mbit/s", "rtt": "210 ms"}],
    "server": "server",
}
STAR = {"preset": "star", "workers": NUM_WORKERS, "links": {"bandwidth": "1 Gbit/s", "rtt": "10 ms"}}


@dataclass
class Recipe:
    horizon: dict
    schedule: dict
    hyper: dict
    partition: object

    @classmethod
    def draw(cls, seed):
        choose = random.Random(seed).choice
        horizons = [{"rounds": choose([1, 7])}, {"epochs": choose([1, 2.5])}, {"samples": choose([960, 2001])}]
        horizons.append({"rounds": 5, "time": "60 s"})
        schedules = [{"lr_cosine": 2500}, {"lr_drops": {505: 0.5, 1805: 0.1}}, {"lr_warm_up": 900}]
        length = choose([{"local_steps": 8}, {"local_epochs": 1}, {"local_epochs": 0.5}])
        hyper = {"fraction": choose([0.2, 0.5, 1.0]), **length}
        return cls(horizons[seed % 4], schedules[seed % 3], hyper, choose(["iid", {"quantity": 1.0}, {"classes": 3}]))

    def to_sections(self, algorithm="fedavg"):
        workload = {"data": "digits", "model": "softmax", "batch_size": BATCH_SIZE, "lr": LR}
        return {
            "network": NETWORK,
            "workload": {**workload, "partition": self.partition, **self.schedule},
            "compute": {"step": "20 ms"},
            "algorithms": [{algorithm: self.hyper}],
            "horizon": {**self.horizon, "evaluate_every": "0.01 s", "target": "80%"},
        }

    def get_rate(self, samples):
        if length := self.schedule.get("lr_cosine"):
            return LR * (0.01 + 0.99 * math.cos(math.pi / 2 * min(samples / length, 1)) ** 2)
        if length := self.schedule.get("lr_warm_up"):
            return np.interp(samples, [0, length], [LR / 10, LR])
        return LR * math.prod(factor for start, factor in self.schedule["lr_drops"].items() if samples >= start)

    def run_loop(self, sizes, selections):
        """Return the rates of each round by worker, given the sizes of the shards and the clients of each round."""
        limit = self.horizon.get("samples", self.horizon.get("epochs", math.inf) * NUM_SAMPLES)
        rounds = []
        samples = 0
        while samples < limit and len(rounds) < self.horizon.get("rounds", math.inf):
            steps = {rank: self._count_steps(sizes[rank]) for rank in selections[len(rounds)]}
            end = samples + BATCH_SIZE * sum(steps.values())
            positions = {rank: np.linspace(samples, end, count, endpoint=False) for rank, count in steps.items()}
            rounds.append({rank: list(map(self.get_rate, row.round())) for rank, row in positions.items()})
            samples = end
        return rounds

    def _count_steps(self, size):
        return self.hyper.get("local_steps") or math.ceil(self.hyper["local_epochs"] * size / BATCH_SIZE)
