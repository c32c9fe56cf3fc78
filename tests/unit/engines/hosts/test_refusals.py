"""What the hosts engine refuses before it contacts another machine."""

import pytest

from testbed.engines.hosts.launch import LAUNCHER_VARIABLES, Launch, list_hosts, list_ports
from testbed.engines.hosts.refusals import require_supported, require_world_size
from testbed.engines.preflight import require_engines
from testbed.errors import UserError
from testbed.runner.captures import request_captures
from testbed.runner.loading import read_experiment

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: mlp, batch_size: 16, lr: 0.1}
compute: {step: 40 ms}
algorithms: [ssgd]
horizon: {time: 10 s, evaluate_every: 1 s, target: 80%}
"""
ENVIRONMENT = {"RANK": "1", "WORLD_SIZE": "3", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": "29500"}


@pytest.fixture
def read(tmp_path):
    def read(*settings, extra=""):
        (tmp_path / "x.yaml").write_text(EXPERIMENT + extra)
        return read_experiment(tmp_path / "x.yaml", "hosts", settings=settings)

    return read


@pytest.fixture
def environment(monkeypatch):
    for name, value in (ENVIRONMENT | {"TESTBED_TOKEN": "secret"}).items():
        monkeypatch.setenv(name, value)
    return monkeypatch


def test_plain_experiment_is_accepted_with_heartbeats(read):
    sweep = read()
    require_supported(sweep)
    assert sweep.name == "x-hosts"
    assert sweep.runs[0].heartbeats
    assert not read("heartbeats=false").runs[0].heartbeats


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ("network.events=[{at: 1 s, between: [site1, hub], slowdown: 2}]", "network.events: "),
        ("network.traffic=[{between: [w1, w2], bandwidth: 1 Mbit/s}]", "network.traffic: "),
        ("failures={w1: 2 s}", "failures: "),
        ("failures={w1: {mttf: 1000 h}}", "failures: "),
        ("workers.container=installed", "workers.container: "),
        ("network.tcp.ring_pacing=true", "network.tcp.ring_pacing: "),
        ("workload={data: digits, model: softmax, batch_size: 8, lr: 1, payload: 1 MB, scale: 0.5}", "workload.scale"),
        ("programs=['true']", "programs: "),
        ("algorithms=[pipeline]", "pipeline calls untimed_gradient"),
        ("algorithms=[splitfed]", "splitfed calls untimed_gradient"),
    ],
)
def test_setting_is_refused_with_its_reason(read, setting, reason):
    with pytest.raises(UserError, match="the hosts engine cannot run") as error:
        require_supported(read(setting))
    assert reason in str(error.value)


def test_captures_and_a_matrix_of_networks_are_refused_together(read):
    sweep = request_captures(read(extra="matrix: {network.links.rtt: [1 ms, 2 ms]}\n"), ["w1"], "")
    with pytest.raises(UserError, match=r"(?s)--pcap: .*matrix: it varies the network"):
        require_supported(sweep)


def test_subclass_of_a_refused_algorithm_is_refused(read, tmp_path):
    (tmp_path / "mine.py").write_text("from algorithms.splitfed import SplitFed\n\nclass Mine(SplitFed): ...\n")
    with pytest.raises(UserError, match="mine calls untimed_gradient"):
        require_supported(read("algorithms=[./mine.py]"))


def test_engine_needs_the_command(read):
    with pytest.raises(UserError, match="use testbed run FILE --engine hosts"):
        require_engines(read().runs)


def test_every_host_has_a_rank_and_ports_of_its_own(read):
    run = read().runs[0]
    assert list_hosts(run.network) == ["server", "w1", "w2"]
    assert [list_ports(rank, 3, 2) for rank in range(3)] == [[7000, 7003], [7001, 7004], [7002, 7005]]
    with pytest.raises(UserError, match=r"WORLD_SIZE is 2, but the network has 3 hosts \(server, w1"):
        require_world_size(run, 2)


def test_launch_is_read_from_the_environment(environment):
    launch = Launch.from_environment()
    assert launch == Launch(1, 3, "127.0.0.1", 29501, b"secret")
    assert launch.find_listen_address() == "127.0.0.1"
    assert "secret" not in repr(launch)


@pytest.mark.parametrize("name", [*LAUNCHER_VARIABLES, "TESTBED_TOKEN"])
def test_missing_variable_is_named(environment, name):
    environment.delenv(name)
    with pytest.raises(UserError, match=f"needs (TESTBED_TLS or )?{name} in the environment"):
        Launch.from_environment()


@pytest.mark.parametrize(
    ("name", "value"), [("RANK", "3"), ("RANK", "-1"), ("WORLD_SIZE", "x"), ("MASTER_PORT", "65535")]
)
def test_invalid_variable_is_named(environment, name, value):
    environment.setenv(name, value)
    with pytest.raises(UserError, match=f"{name}: expected an integer"):
        Launch.from_environment()


def test_rank_0_listens_everywhere_without_resolving_its_name(environment):
    environment.setenv("MASTER_ADDR", "job-0.invalid")
    assert Launch.from_environment().find_listen_address() == "0.0.0.0"


def test_empty_tls_directory_does_not_mean_clear_text(environment):
    environment.setenv("TESTBED_TLS", "")
    with pytest.raises(UserError, match="TESTBED_TLS is empty"):
        Launch.from_environment()


def test_only_real_hosts_measure_steps_on_a_gpu(read, tmp_path):
    settings = ["compute.step=measured", "torch.device=cuda"]
    assert read(*settings).runs[0].compute.measured
    with pytest.raises(UserError, match="measured steps are CPU times"):
        read_experiment(tmp_path / "x.yaml", "sim", settings=[*settings, "engine=hosts"])
