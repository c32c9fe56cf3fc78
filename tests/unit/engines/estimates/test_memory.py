"""Numbers of parallel runs and compute processes on machines of different sizes."""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from testbed.engines import scheduler
from testbed.engines.estimates.memory import estimate_activations, estimate_sim_run
from testbed.engines.sim import engine
from testbed.engines.virtual import capacity
from testbed.network.model import Channel
from testbed.spec.horizon import Horizon
from testbed.spec.run import TorchConfig, Workload
from testbed.system import resources
from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.footprint import Footprint, get_built_in_footprint, measure_footprint
from tests.support.small_runs import make_small_run, star

SMALL = make_small_run(network=star(*[Channel(1e9, 0.01)] * 8))
RESNET = replace(SMALL, workload=Workload("digits", "resnet18", 2, 0.1, momentum=0.9))


@pytest.fixture
def set_machine(monkeypatch):
    def apply(cores, gigabytes):
        monkeypatch.setattr(scheduler, "count_cpus", lambda: cores)
        monkeypatch.setattr(capacity, "count_cpus", lambda: cores)
        monkeypatch.setattr(resources, "list_free_memory", lambda: {"machine": gigabytes * 10**9})
        monkeypatch.setattr(capacity, "get_memory_budget", lambda: gigabytes * 10**9)

    return apply


@pytest.fixture
def start(monkeypatch):
    """Function that returns the number of processes of each simulated run that starts at once."""
    indices = []

    def schedule(work, create, on_progress, jobs, timeout, wait):
        indices[:] = [[index] for index in range(min(jobs, len(work)))]
        wait([SimpleNamespace(process_indices=own, grant=own.append) for own in indices])

    def count_processes(runs, jobs=None):
        engine.SimEngine(print, jobs=jobs).run([(run, SimpleNamespace(done=True)) for run in runs])
        return list(map(len, indices))

    monkeypatch.setattr(engine, "start_server", list)
    monkeypatch.setattr(engine, "wait_for_runs", list)
    monkeypatch.setattr(engine, "schedule_runs", schedule)
    return count_processes


@pytest.fixture
def allocate(start):
    """The same for copies of one run."""
    return lambda run, count, jobs=None: start([run] * count, jobs)


def test_estimate_covers_the_measured_peak_of_netmax():
    assert 4.4e9 < estimate_sim_run(RESNET) < 1.3 * 4.4e9  # benchmarks/README.md


def test_laptop_simulates_large_models_in_turn(set_machine, allocate, caplog):
    set_machine(cores=8, gigabytes=6)
    assert allocate(SMALL, 20) == [1] * 8
    assert allocate(RESNET, 5) == [2]  # 5.1 GB for one run, and 0.8 GB for its second process
    assert allocate(replace(RESNET, torch=TorchConfig(processes=3)), 5) == [3]
    assert not caplog.records
    assert allocate(RESNET, 5, jobs=2) == [1, 1]
    assert "--jobs" in caplog.text
    set_machine(cores=8, gigabytes=1)
    assert allocate(RESNET, 5) == [1]
    assert "horizon" not in caplog.text


def make_ring(rounds, **horizon):
    """Return an all-reduce among eight workers, each of which sends 14 shards of 4 chunks in a round."""
    run = make_small_run("allreduce", network=SMALL.network, workload=SMALL.workload, engine="sim")
    return replace(run, horizon=Horizon(1e9, 1e8, 0.9, rounds=rounds, **horizon))


def test_estimate_counts_messages_unless_the_target_may_end_the_run():
    assert estimate_sim_run(make_ring(1001)) - estimate_sim_run(make_ring(1)) == pytest.approx(1000 * 8 * 14 * 4 * 400)
    assert estimate_sim_run(make_ring(1001, until_target=True)) == estimate_sim_run(make_ring(1, until_target=True))


@pytest.mark.parametrize("position", range(3))
def test_run_with_the_most_messages_limits_the_jobs(set_machine, start, caplog, position):
    def simulate(rounds, jobs=None):
        runs = [make_ring(1), SMALL]
        runs.insert(position, make_ring(rounds))
        return len(start(runs, jobs))

    set_machine(cores=8, gigabytes=5)
    assert simulate(1) == 3
    assert simulate(10_000) == 2  # 1.8 GB of messages
    assert not caplog.records
    assert simulate(10_000, jobs=3) == 3
    assert "lower --jobs or use a shorter horizon" in caplog.text
    assert simulate(30_000) == 1
    assert "if a run fails, use a shorter horizon" in caplog.text


def test_threads_divide_the_cores_only_where_they_apply(set_machine, allocate):
    set_machine(cores=64, gigabytes=120)
    assert allocate(RESNET, 4) == [16] * 4
    assert allocate(replace(RESNET, torch=TorchConfig(threads=4)), 4) == [4] * 4
    assert allocate(replace(SMALL, torch=TorchConfig(threads=4)), 100) == [1] * 64


def test_guests_leave_memory_for_compute_processes(set_machine):
    set_machine(cores=64, gigabytes=120)
    assert capacity.choose_num_jobs([SMALL] * 100) == 64
    runs = [RESNET] * 15
    # Four guests take 22 GB, and a process holds 1.4 GB for each of them.
    assert capacity.choose_num_jobs(runs) == 4
    assert capacity.count_compute_processes(runs, 4) == 16


def test_half_of_the_memory_counts_as_free_without_proc(monkeypatch):
    monkeypatch.setattr(resources, "list_free_memory", dict)
    monkeypatch.setattr("os.sysconf", {"SC_PHYS_PAGES": 2**20, "SC_PAGE_SIZE": 2**14}.get)
    assert resources.estimate_free_memory() == 2**33


def test_footprint_has_frozen_weights_and_the_inputs_of_trained_layers():
    net = torch.nn.Sequential(
        torch.nn.Linear(5, 30).requires_grad_(False), torch.nn.Linear(30, 7), torch.nn.Linear(7, 1)
    )
    footprint = measure_footprint(net, lambda size: (net(torch.ones(size, 5)) @ torch.ones(1, 999)).sum().backward())
    assert footprint == Footprint(activations=4 * (30 + 7), largest_activation=4 * 30, frozen=4 * (5 + 1) * 30)


@pytest.mark.parametrize("model", ["cnn", "resnet20-bn", "mobilenet"])
def test_built_in_footprint_matches_the_model(model):
    data = get_dataset_info("cifar10")
    backend = TorchBackend(model, data, 0)
    x, y = np.zeros((9, *data.shape), np.float32), np.zeros(9, np.int64)
    measured = measure_footprint(backend.module, lambda n: backend.compute_gradient(backend.initial, x[:n], y[:n]))
    assert get_built_in_footprint(model, data).activations == pytest.approx(measured.activations, rel=0.05)


def test_activation_may_have_the_size_of_a_weight():
    net = torch.nn.Sequential(torch.nn.Linear(4, 1000), torch.nn.Linear(1000, 6))
    assert measure_footprint(net, lambda size: net(torch.ones(size, 4)).sum().backward()).largest_activation == 4000


def test_largest_activation_may_be_in_a_frozen_layer():
    backbone = torch.nn.Sequential(torch.nn.Linear(5, 900), torch.nn.Linear(900, 3)).requires_grad_(False)
    net = torch.nn.Sequential(backbone, torch.nn.Linear(3, 1))
    assert measure_footprint(net, lambda size: net(torch.ones(size, 5)).sum().backward()).largest_activation == 4 * 900


def test_estimate_follows_the_size_of_evaluation_batches():
    split = replace(SMALL, workload=Workload("cifar10", "cnn", 2, 0.1))
    on_gpu = replace(split, torch=TorchConfig("cuda"))
    with_custom_loss = replace(split, workload=replace(split.workload, loss="loss.py:contrast"))
    first_layer = 4 * 32 * 32 * 32
    for whole in (on_gpu, with_custom_loss):
        assert estimate_activations(whole) - estimate_activations(split) == (1000 - 100) * 3 * first_layer


@pytest.mark.parametrize(
    "stat", ["active_file 7500\ninactive_file 100", "active_file 1\ntotal_active_file 7500\ntotal_inactive_file 100"]
)
def test_page_cache_of_a_cgroup_is_free(stat, tmp_path, monkeypatch):
    files = {"memory.max": "8000", "memory.current": "7900", "memory.stat": stat, "meminfo": "MemAvailable: 99 kB"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    monkeypatch.setattr(resources, "_CGROUP", tmp_path)
    monkeypatch.setattr(resources, "_MEMINFO", tmp_path / "meminfo")
    assert resources.get_free_memory() == 7700
