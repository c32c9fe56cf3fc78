"""What rank 0 says before training about the uploads, the disks and the real network."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from testbed.engines.hosts.coordinator import Member
from testbed.engines.hosts.network_match import find_contradictions
from testbed.engines.hosts.profile import CERTIFICATES, CODE, DATA, SETTINGS, SOFTWARE, Profile
from testbed.engines.hosts.roll_call import _compare
from testbed.engines.hosts.upload_plan import choose_num_models, find_space_problems, list_default_grids, plan_uploads
from testbed.runner.loading import read_experiment

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 100 ms}}
workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1}
compute: {step: 40 ms}
algorithms: [adpsgd, ssgd, allreduce]
horizon: {time: 100 s, target: 80%}
"""


@pytest.fixture
def plan(tmp_path, monkeypatch):
    def plan(*settings):
        (tmp_path / "x.yaml").write_text(EXPERIMENT)
        sweep = read_experiment(tmp_path / "x.yaml", "hosts", settings=settings)
        return plan_uploads(sweep.runs, list_default_grids(sweep))

    monkeypatch.setattr("testbed.engines.hosts.upload_plan.get_model_bytes", lambda *_: 45_000_000)
    return plan


def make_member(rank, machine, rtts=None, **fields):
    link = SimpleNamespace(is_local=False, remote_address=machine)
    return Member(link, rank, 3, Profile(machine, **fields), {}, ("server", "w1", "w2")[rank], rtts or {})


@pytest.mark.parametrize(
    ("size", "sustain", "count"), [(5e5, 1, 200), (1.2e6, 1, 50), (45e6, 1, 10), (45e6, 12, 25), (45e6, 200, 200)]
)
def test_number_of_models(size, sustain, count):
    assert choose_num_models(size, sustain) == count


def test_only_an_interval_that_the_file_omits_is_lengthened(plan):
    reduced, server, ring = plan()
    assert (reduced.interval, reduced.size, reduced.run.horizon.get_interval(100)) == (10, 450e6, 0.5)
    assert [len(item.workers) for item in (reduced, server, ring)] == [2, 0, 1]
    explicit, *_ = plan("horizon.evaluate_every=0.5 s")
    assert not explicit.is_reduced
    minutes = 8 * 9e9 * (1514 / 1448) / 10e6 / 60
    for part in ("9.0 GB", f"about {minutes:.0f} min", "evaluate_every: 10 s would reduce it to 450 MB"):
        assert part in explicit.describe()


def test_workers_of_one_machine_share_its_disk(plan):
    def find_problems(*machines):
        members = [make_member(rank, name, free_bytes=600e6) for rank, name in enumerate(machines)]
        return list(find_space_problems(plan(), members))

    assert find_problems("paris", "paris", "lima") == []
    (problem,) = find_problems("paris", "lima", "lima")
    assert "910 MB on lima" in problem


def test_rtts_and_machine_names_are_compared_with_the_file(plan):
    network = plan()[0].run.network

    def check(rtt, machine="c"):
        server = make_member(0, "a", {"w1": 0.11, "w2": rtt})
        w1 = make_member(1, "b", {"server": 0.9, "w2": 0.0})  # one slow probe, and one without a time
        return list(find_contradictions(network, [server, w1, make_member(2, machine, {"server": rtt, "w1": 0.2})]))

    assert check(0.1) == []
    assert "file: server to w2 is 30.0 ms instead of 100." in check(0.03)[0]
    assert "named after other sites: w2" in check(0.1, network.get_site("w1").name)[0]


def test_other_data_is_attributed_to_the_cpu_only_if_that_differs():
    digests = {category: {"load": "a"} for category in (SOFTWARE, SETTINGS, CODE, DATA, CERTIFICATES)}
    reference = Profile("paris", digests=digests, cpu="avx2")
    member = make_member(1, "lima", digests=digests | {DATA: {"load": "b"}}, cpu="aarch64")
    assert "another CPU (aarch64, but rank 0 has avx2)" in next(_compare(member, reference))
    assert "the whole dataset" in next(_compare(member, replace(reference, cpu="aarch64")))
