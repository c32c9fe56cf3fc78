"""Division of Dask workers among runs."""

from hypothesis import given
from hypothesis import strategies as st

from testbed.runner.cluster.placement import ClusterLoad, RunDemand, WorkerCapacity

SMALL = RunDemand(run_bytes=1, process_bytes=1)
LARGE = RunDemand(run_bytes=40, process_bytes=10)


def make_worker(cores, **memory):
    return WorkerCapacity(slots=cores, cores=cores, cpus=cores, memory=memory)


def divide(workers, demand, num_runs, **options):
    """Return the numbers of processes of the runs that start on each worker."""
    load = ClusterLoad(dict(enumerate(workers)))
    shares = list(filter(None, (load.place(demand, **options) for _ in range(num_runs))))
    load.share_spare_cores(shares, has_queue=len(shares) < num_runs)
    return [[share.processes for share in shares if share.address == index] for index in range(len(workers))]


def test_few_runs_share_all_cores():
    assert divide([make_worker(8)], SMALL, 3) == [[3, 3, 2]]
    assert divide([make_worker(8)] * 2, SMALL, 3) == [[4, 4], [8]]
    assert divide([make_worker(2), make_worker(8)], SMALL, 1) == [[], [8]]
    assert divide([make_worker(8)], RunDemand(1, 1, threads=2), 2) == [[2, 2]]


def test_sweep_has_one_run_per_cpu():
    assert divide([make_worker(4, node=100)], SMALL, 50) == [[1] * 4]
    assert divide([WorkerCapacity(slots=2, cores=8, cpus=2)], SMALL, 50) == [[1, 1]]


def test_run_gets_cores_rather_than_slots():
    assert divide([WorkerCapacity(slots=1, cores=8, cpus=8)], SMALL, 5) == [[8]]


def test_workers_share_only_their_common_memory():
    assert divide([make_worker(8, node=100)] * 3, LARGE, 5) == [[2], [2], []]
    assert divide([make_worker(8, node=500, a=70), make_worker(8, node=500, b=70)], LARGE, 5) == [[4], [4]]


def test_oversized_run_starts_alone_unless_another_worker_can_hold_it():
    assert divide([make_worker(8, node=10)] * 2, LARGE, 2) == [[1], []]
    assert divide([make_worker(2)], RunDemand(1, 1, threads=4), 2) == [[1]]
    assert divide([make_worker(8, a=10), make_worker(8, b=40)], LARGE, 2) == [[], [1]]


def test_explicit_numbers_win():
    assert divide([make_worker(8)], RunDemand(1, 1, processes=3), 5) == [[3, 3]]
    assert divide([make_worker(2, node=10)], RunDemand(40, 10, processes=6), 1) == [[6]]
    assert divide([make_worker(8, node=50)], LARGE, 3, overcommit=True) == [[1, 1, 1]]


@given(
    st.lists(st.integers(4, 64), min_size=1, max_size=4), st.integers(40, 2000), st.integers(1, 4), st.integers(1, 30)
)
def test_runs_fit_cores_and_memory(cores, memory, threads, num_runs):
    workers = divide([make_worker(count, node=memory) for count in cores], RunDemand(40, 10, threads), num_runs)
    assert all(threads * sum(runs) <= count for runs, count in zip(workers, cores, strict=True))
    assert 0 < sum(30 * len(runs) + 10 * sum(runs) for runs in workers) <= memory
