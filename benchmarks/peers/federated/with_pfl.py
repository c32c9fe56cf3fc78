"""FedAvg in Apple's pfl, without evaluation: with_pfl.py MODEL ROUNDS."""

import asyncio
import sys

import task
import torch
from pfl.aggregate.simulate import SimulatedBackend
from pfl.algorithm import FederatedAveraging, NNAlgorithmParams
from pfl.data import FederatedDataset, get_user_sampler
from pfl.data.dataset import Dataset
from pfl.hyperparam import NNEvalHyperParams, NNTrainHyperParams
from pfl.metrics import Weighted
from pfl.model.pytorch import PyTorchModel

x, y, _, _ = task.load().values()
shards = list(zip(x.split(task.CLIENT_SIZE), y.split(task.CLIENT_SIZE), strict=True))
clients = FederatedDataset(lambda user: Dataset(shards[user]), get_user_sampler("random", list(range(len(shards)))))
net = getattr(task, sys.argv[1])()
net.loss = lambda inputs, labels: torch.nn.functional.cross_entropy(net(inputs), labels)
net.metrics = lambda inputs, labels: {"accuracy": Weighted(int((net(inputs).argmax(1) == labels).sum()), len(labels))}
asyncio.set_event_loop(asyncio.new_event_loop())  # pfl expects one, which Python does not create
FederatedAveraging().run(
    NNAlgorithmParams(
        central_num_iterations=int(sys.argv[2]),
        evaluation_frequency=10**6,
        train_cohort_size=task.NUM_SAMPLED,
        val_cohort_size=0,
    ),
    SimulatedBackend(training_data=clients, val_data=None),
    PyTorchModel(net, local_optimizer_create=torch.optim.SGD, central_optimizer=torch.optim.SGD(net.parameters(), 1.0)),
    NNTrainHyperParams(local_num_epochs=1, local_learning_rate=task.LR, local_batch_size=task.BATCH_SIZE),
    NNEvalHyperParams(local_batch_size=1000),
    send_metrics_to_platform=False,
)
