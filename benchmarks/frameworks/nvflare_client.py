"""A client of NVFlare's FedAvg, with ten steps per round."""

import nvflare.client as flare
import torch
from meter import Meter
from mlp import Model

flare.init()
model, meter = Model(), Meter()
optimiser = torch.optim.SGD(model.parameters(), lr=0.01)
while flare.is_running():
    model.load_state_dict(flare.receive().params)
    for _ in range(10):
        optimiser.zero_grad()
        model(torch.randn(32, 256)).square().mean().backward()
        optimiser.step()
    flare.send(flare.FLModel(params=model.state_dict(), meta={"NUM_STEPS_CURRENT_ROUND": 10}))
    if flare.get_site_name() == "w1":
        meter.step()
