"""Compare the CPU time of a training step of the `lora` template with that of a plain PyTorch loop.

python benchmarks/lora_step.py [EXPERIMENT]

Both tokenise the same batches and use AdamW on one thread. They alternate, so other load affects them equally.
"""

import runpy
import sys
import time
from pathlib import Path

import torch
from torch.utils.data import ConcatDataset

from testbed.paths import list_custom_templates
from testbed.runner.loading import read_experiment
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from testbed.workload.partition.iid_sampling import BatchSampler

WARM_UP_STEPS = 5
STEPS = 60
MAX_RATIO = 1.15


def main() -> None:
    torch.set_num_threads(1)
    file = Path(sys.argv[1]) if sys.argv[1:] else list_custom_templates()["lora"]
    template = runpy.run_path(str(file.with_name("lora.py")))
    data = template["load"]()
    dataset = ConcatDataset(data["train"].values())
    model = template["build_model"](template["read_data"]())

    run = read_experiment(file, "sim").runs[0]
    workload = run.workload
    trainable = [parameter for parameter in model.parameters() if parameter.requires_grad]
    plain_optimiser = torch.optim.AdamW(trainable, lr=workload.lr, weight_decay=workload.weight_decay)
    objective = Objective.from_run(run)
    optimiser = Optimiser(workload, tensors=objective.tensors)
    sampler = BatchSampler(objective.parts[0], workload.batch_size, run.seed, 0)
    vector = objective.initial

    plain_time = testbed_time = 0.0
    for step in range(WARM_UP_STEPS + STEPS):
        offset = step * workload.batch_size
        indices = sampler.take(offset, workload.batch_size)
        start = time.process_time()
        plain_optimiser.zero_grad()
        model(**data["collate_fn"]([dataset[index] for index in indices])).loss.backward()
        plain_optimiser.step()
        middle = time.process_time()
        vector, _ = objective.train(vector, 0, offset, steps=1, optimiser=optimiser)
        if step >= WARM_UP_STEPS:
            plain_time += middle - start
            testbed_time += time.process_time() - middle

    ratio = testbed_time / plain_time
    print(f"PyTorch {1e3 * plain_time / STEPS:.1f} ms, testbed {1e3 * testbed_time / STEPS:.1f} ms: {ratio:.2f}x")
    sys.exit(ratio > MAX_RATIO)


if __name__ == "__main__":
    main()
