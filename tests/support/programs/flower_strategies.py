"""Train on a quadratic problem with Flower's strategies. Runs in Flower's environment, without the testbed.

Usage: python flower_strategies.py PROBLEM.npz MODELS.npz
"""

import sys
from contextlib import suppress

import numpy as np
from flwr.app import Array, ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict
from flwr.clientapp.mod import LocalDpMod
from flwr.serverapp import strategy

with suppress(ImportError):  # recent versions create messages only within a task
    from flwr.supercore.task_identity import TaskIdentity

    TaskIdentity.run_id = TaskIdentity.node_id = TaskIdentity.task_id = 1

problem = dict(np.load(sys.argv[1]))
WORKERS, ROUNDS, STEPS, LR = len(problem["samples"]), 8, 3, 0.1


class Grid:
    def get_node_ids(self):
        return list(range(1, WORKERS + 1))


def train(message, faulty):
    rank, start = message.metadata.dst_node_id - 1, message.content["arrays"]["w"].numpy()
    model = start
    for _ in range(STEPS):
        model = model - LR * problem["curvature"][rank] * (model - problem["optimum"][rank])
    model = start - 4 * (model - start) if rank >= WORKERS - faulty else model
    metrics = MetricRecord({"num-examples": int(problem["samples"][rank])})
    return Message(RecordDict({"arrays": ArrayRecord({"w": Array(model)}), "metrics": metrics}), reply_to=message)


def run(server, faulty=0, mod=None):
    def client(message, context):
        return train(message, faulty)

    arrays, models = ArrayRecord({"w": Array(problem["initial"].astype(np.float64))}), []
    for number in range(1, ROUNDS + 1):
        if isinstance(server, strategy.FedAdam):  # cancel Flower's bias correction, which the paper does not have
            server.eta = 0.01 * (1 - 0.9 ** (number + 1)) / np.sqrt(1 - 0.99 ** (number + 1))

        requests = server.configure_train(number, arrays, ConfigRecord(), Grid())
        replies = [mod(message, None, client) if mod else client(message, None) for message in requests]
        arrays = server.aggregate_train(number, replies)[0]
        models.append(arrays["w"].numpy())
    return np.array(models)


np.savez(
    sys.argv[2],
    fedavg=run(strategy.FedAvg(), faulty=2),
    fedavgm=run(strategy.FedAvgM(server_learning_rate=0.7, server_momentum=0.9)),
    fedadagrad=run(strategy.FedAdagrad()),
    fedadam=run(strategy.FedAdam()),
    fedyogi=run(strategy.FedYogi()),
    median=run(strategy.FedMedian(), faulty=2),
    trimmed_mean=run(strategy.FedTrimmedAvg(beta=0.3), faulty=2),
    krum=run(strategy.Krum(num_malicious_nodes=2), faulty=2),
    multi_krum=run(strategy.MultiKrum(num_malicious_nodes=2, num_nodes_to_select=4), faulty=2),
    clipping=run(strategy.FedAvg(), mod=LocalDpMod(0.5, sensitivity=0, epsilon=1, delta=1e-5)),
    noise=run(strategy.FedAvg(), mod=LocalDpMod(0.5, sensitivity=1, epsilon=1, delta=1e-5)),
)
