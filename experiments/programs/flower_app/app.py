"""Federated softmax regression on handwritten digits with Flower."""

import json
import time
from importlib.util import find_spec
from pathlib import Path

import numpy as np
from flwr.app import ArrayRecord, Context, Message, MetricRecord, RecordDict
from flwr.clientapp import ClientApp
from flwr.serverapp import Grid, ServerApp
from flwr.serverapp.strategy import FedAvg

BATCH_SIZE, LR = 32, 0.1
STEP_TIME = 0.02
"""Seconds to sleep per step, because computation does not advance virtual time."""
client = ClientApp()
server = ServerApp()


def load_data(testing: bool) -> tuple[np.ndarray, np.ndarray]:
    """Return the test split (every fifth sample) or the training split."""
    package = find_spec("sklearn")  # importing sklearn would take longer than training
    table = np.loadtxt(Path(package.origin).parent / "datasets" / "data" / "digits.csv.gz", delimiter=",")
    images, labels = table[:, :64], table[:, 64].astype(int)
    mask = (np.arange(len(labels)) % 5 == 4) == testing
    return (images[mask] / 16 - 0.3) / 0.4, labels[mask]


def predict_proba(weights: np.ndarray, images: np.ndarray) -> np.ndarray:
    """Return the probability of each digit."""
    exp_logits = np.exp(images @ weights)
    return exp_logits / exp_logits.sum(axis=1, keepdims=True)


@client.train()
def train(message: Message, context: Context) -> Message:
    """Run local SGD on this client's shard."""
    (weights,) = message.content["arrays"].to_numpy_ndarrays()
    images, labels = (array[context.node_config["part"] :: context.node_config["parts"]] for array in load_data(False))
    rng = np.random.default_rng(0)
    weights = weights.copy()
    for _ in range(context.run_config["local-steps"]):
        batch = rng.integers(len(images), size=BATCH_SIZE)
        time.sleep(STEP_TIME)
        weights -= (
            LR * images[batch].T @ (predict_proba(weights, images[batch]) - np.eye(10)[labels[batch]]) / BATCH_SIZE
        )
    content = {"arrays": ArrayRecord([weights]), "metrics": MetricRecord({"num-examples": len(images)})}
    return Message(RecordDict(content), reply_to=message)


@server.main()
def main(grid: Grid, context: Context) -> None:
    """Average the clients' models, and report each round."""
    images, labels = load_data(True)
    settings = context.run_config

    def report(server_round: int, arrays: ArrayRecord) -> MetricRecord:
        (weights,) = arrays.to_numpy_ndarrays()
        accuracy = float((predict_proba(weights, images).argmax(axis=1) == labels).mean())
        if server_round:
            samples = 4 * server_round * settings["local-steps"] * BATCH_SIZE
            print("metric:", json.dumps({"accuracy": accuracy, "round": server_round, "samples": samples}), flush=True)
        return MetricRecord({"accuracy": accuracy})

    strategy = FedAvg(fraction_evaluate=0.0, min_train_nodes=4, min_available_nodes=4)
    initial = ArrayRecord([np.zeros((64, 10))])
    strategy.start(grid, initial, num_rounds=settings["rounds"], evaluate_fn=report)
