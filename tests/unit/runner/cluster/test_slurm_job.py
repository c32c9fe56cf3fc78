"""`--cluster slurm` with a stand-in for `srun` that starts one local task. tests/e2e/test_slurm.py uses Slurm."""

import os
import shlex
import socket
import ssl
import subprocess

import pytest

pytest.importorskip("distributed")

import psutil

from testbed.record.run_dir import lock_experiment
from testbed.runner.cluster.private_dask import TemporaryKey, open_private_scheduler
from testbed.runner.cluster.slurm_worker import count_own_cpus, select_own_cpus, select_own_gpus
from testbed.system.slurm import format_submission
from tests.support.cli import run_without_report
from tests.support.private_slurm import read_tables
from tests.support.timeout import TIMEOUT

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 40 ms}
algorithms: [ssgd, ./traced.py]
seeds: 1..2
horizon: {time: 2 s, evaluate_every: 0.5 s, target: 70%}
engine: sim
"""
TRACED = """
import os

from algorithms.fedavg import FedAvg


class Traced(FedAvg):
    async def server(self, node):
        if "TRACE" in os.environ:
            os.makedirs(f"{os.environ['TRACE']}/{os.getppid()}/{os.getpid()}")
        await super().server(node)
"""
JOB = {"SLURM_JOB_ID": "7", "SLURM_JOB_CPUS_PER_NODE": "1", "SLURMD_NODENAME": "n1"}


@pytest.fixture
def project(tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    (tmp_path / "traced.py").write_text(TRACED)
    return tmp_path


def run_in_job(project, srun):
    (project / "srun").write_text(f"#!/bin/bash\n{srun}\n")
    (project / "srun").chmod(0o755)
    return run_without_report(project, "x.yaml", "--cluster", "slurm", **JOB, PATH=f"{project}:{os.environ['PATH']}")


def test_worker_imports_once_gives_the_local_tables_and_ends(project):
    result = run_in_job(project, 'while [[ $1 = --* ]]; do shift; done; TRACE=$PWD/trace "$@"; echo $? >exit-code')
    assert result.returncode == 0, result.stderr
    assert (project / "exit-code").read_text() == "0\n"
    (fork_server,) = (project / "trace").iterdir()
    assert len(list(fork_server.iterdir())) == 2  # a process for each seed
    assert run_without_report(project, "x.yaml", "--results", "local").returncode == 0
    assert read_tables(project / "results") == read_tables(project / "local") != {}


def test_failed_srun_is_quoted_once(project):
    result = run_in_job(project, "echo 'srun: error: Invalid job id' >&2; exit 1")
    (message,) = result.stderr.splitlines()
    assert result.returncode == 2 and "code 1 (srun: error: Invalid job id)" in message
    assert not (project / "results").exists()


@pytest.mark.parametrize(
    ("variables", "cause"), [({"SLURM_JOB_ID": ""}, "only inside"), ({**JOB, "SLURM_PROCID": "1"}, "without srun")]
)
def test_needs_one_command_in_a_job(project, variables, cause):
    result = run_without_report(project, "x.yaml", "--cluster", "slurm", **variables)
    (message,) = result.stderr.splitlines()
    assert result.returncode == 2 and cause in message and "sbatch" in message
    assert not (project / "results").exists()


def test_unused_nodes_and_locked_results_name_the_command(project):
    job = {**JOB, "SLURM_JOB_CPUS_PER_NODE": "8(x2),4"}
    assert "has 3 nodes" in run_without_report(project, "x.yaml", "--dry-run", **job).stderr
    assert "with 20 in parallel" in run_without_report(project, "x.yaml", "--dry-run", "--cluster=slurm", **job).stdout
    with lock_experiment(project / "results" / "x"):
        (message,) = run_without_report(project, "x.yaml", **JOB).stderr.splitlines()
    assert "in use" in message and "--cluster slurm" in message


def test_suggested_submission_survives_the_shell():
    command = shlex.join(["testbed", "run", 'a "$b" `c` \\.yaml', "--set", "seeds={auto: {}}"])
    script = f'sbatch() {{ printf %s "${{@: -1}}"; }}; {format_submission(command)}'
    assert subprocess.check_output(["bash", "-c", script], text=True) == command


def list_listeners():
    return {item.laddr for item in psutil.Process().net_connections() if item.status == psutil.CONN_LISTEN}


def is_greeted(address, context):
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    try:
        with context.wrap_socket(socket.create_connection(address, timeout=TIMEOUT)) as connection:
            return bool(connection.recv(1))
    except ssl.SSLError, ConnectionError:
        return False


def test_scheduler_has_one_port_which_needs_the_key():
    key = TemporaryKey.create()
    earlier = list_listeners()
    with open_private_scheduler("127.0.0.1", key):
        (address,) = list_listeners() - earlier
        assert is_greeted(address, key.security.get_connection_args("client")["ssl_context"])
        assert not is_greeted(address, TemporaryKey.create().security.get_connection_args("client")["ssl_context"])
        assert not is_greeted(address, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))


def test_second_of_two_tasks_takes_its_share():
    task = {"SLURM_LOCALID": "1", "SLURM_GTIDS": "6,7", "SLURM_CPUS_ON_NODE": "4", "CUDA_VISIBLE_DEVICES": "2,3,5,6"}
    assert count_own_cpus(task) == 2
    assert count_own_cpus({**task, "SLURM_CPUS_PER_TASK": "1"}) == 1
    assert select_own_cpus({8, 9, 12, 13}, task) == [12, 13]
    assert select_own_cpus({8, 9}, task) == [8, 9]  # Slurm has bound the task
    assert select_own_cpus(range(16), task) == list(range(16))  # the job's CPUs are unknown
    assert select_own_gpus(task) == ["3", "6"]
    assert select_own_gpus({**task, "SLURM_GPUS_PER_TASK": "4"}) == ["2", "3", "5", "6"]
    assert select_own_gpus({**task, "CUDA_VISIBLE_DEVICES": "2"}) == ["2"]


@pytest.mark.parametrize(
    ("binding", "gpus"),
    [
        ("gres/gpu:per_task:2", ["0", "1"]),
        ("gres/nic:none+gres/gpu:verbose,closest", ["0", "1"]),
        ("gres/gpu:verbose,none", ["1"]),
        ("gres/nic:closest", ["1"]),
    ],
)
def test_task_keeps_the_gpus_that_slurm_bound_to_it(binding, gpus):
    task = {"SLURM_LOCALID": "1", "SLURM_GTIDS": "0,1", "CUDA_VISIBLE_DEVICES": "0,1", "SLURM_TRES_BIND": binding}
    assert select_own_gpus(task) == gpus


def test_suggested_submission_guesses_no_option(monkeypatch):
    monkeypatch.setenv("SLURM_NTASKS", "2")
    words = shlex.split(format_submission("testbed run x.yaml"))
    assert [word for word in words if word.startswith("-")] == ["--wrap"]
