"""`--cluster slurm` and its guide, under a real Slurm with two nodes, as an ordinary user."""

import json
import re
import shutil

import pytest

from testbed.compute.determinism import NATIVE, get_instruction_set
from testbed.engines.virtual.kernel.lookup import find_kernel
from tests.support.cli import run_without_report
from tests.support.manual import iter_blocks, write_files
from tests.support.no_locks import build_library
from tests.support.orphans import ROOT, wait_until
from tests.support.private_slurm import find_missing_requirement, read_tables, start_slurm

pytestmark = pytest.mark.timeout(1200)
GUIDE = ROOT / "docs" / "clusters.md"
RUN = "python -m tests.support.without_report run x.yaml"
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 40 ms}
horizon: {time: 5 s, evaluate_every: 0.5 s, target: 70%}
engine: sim
"""
GATED = """
import json, os, select, socket

from algorithms.fedavg import FedAvg


class Gated(FedAvg):
    '''On a Dask worker, it records its resources, and waits until a file appears.'''

    async def server(self, node):
        if "SLURM_STEP_ID" in os.environ:
            directory = os.environ["SLURM_SUBMIT_DIR"]
            task = {
                "node": socket.gethostname(),
                "worker": os.environ["SLURM_TASK_PID"],
                "cpus": sorted(os.sched_getaffinity(0)),
                "gpus": os.environ.get("CUDA_VISIBLE_DEVICES"),
            }
            os.symlink(json.dumps(task), f"{directory}/entered-{task['node']}-{os.getpid()}")
            while not os.path.exists(f"{directory}/go"):
                select.select([], [], [], 0.2)
        await super().server(node)
"""
LOGGING = """
import os, select

from algorithms.fedavg import FedAvg

os.environ["PATH"] += ":/usr/local/cuda/bin"


class Logging(FedAvg):
    '''It logs its job, and waits until a file admits its seed.'''

    async def server(self, node):
        print("job", os.environ["SLURM_JOB_ID"], "on", os.environ["SLURMD_NODENAME"], os.environ.get("HOSTNAME"))
        print({name: value for name, value in os.environ.items() if name.startswith("SLURM_")})
        while not os.path.exists(f"{os.environ['SLURM_SUBMIT_DIR']}/go-{node.seed}"):
            select.select([], [], [], 0.2)
        await super().server(node)
"""
STRANGER = """
import socket, ssl, sys, tempfile

from testbed.runner.cluster.private_dask import TemporaryKey

other = TemporaryKey.create()
for has_certificate in (False, True):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if has_certificate:
        with tempfile.NamedTemporaryFile("w") as file:
            print(other.key, other.certificate, sep="", file=file, flush=True)
            context.load_cert_chain(file.name)
    for address in sys.argv[1:]:
        connection = socket.create_connection(address.split(":"), timeout=60)
        try:  # Dask greets a client that it accepts
            print("accepted" if context.wrap_socket(connection).recv(1) else "refused")
        except (ssl.SSLError, ConnectionError):
            print("refused")
"""
LOADER = """
import numpy as np


def load():
    inputs = np.random.default_rng(0).normal(size=(600, 8)).astype("float32")
    labels = (inputs[:, 0] > 0).astype("int64")
    train = {"train_inputs": inputs[:400], "train_labels": labels[:400]}
    return {**train, "test_inputs": inputs[400:], "test_labels": labels[400:]}
"""
MODEL = "from torch import nn\n\n\ndef model():\n    return nn.Sequential(nn.Flatten(), nn.Linear(64, 10))\n"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    if reason := find_missing_requirement():
        pytest.skip(reason)
    with start_slurm(tmp_path_factory.mktemp("slurm") / "home") as login:
        yield login


@pytest.fixture
def login(cluster, tmp_path):
    yield cluster.enter(tmp_path.name)
    cluster.run("scancel --user user")
    cluster.wait_for_jobs()


def list_tasks(login):
    return [json.loads(str(path.readlink())) for path in login.cwd.glob("entered-*")]


def list_done(login):
    return {path: path.stat().st_mtime_ns for path in login.cwd.glob("results/**/seed=*/DONE")}


def submit_gated(login, options, num_waiting, algorithms="[./gated.py]"):
    """Submit a job, and return its number once that many runs are waiting."""
    (login.cwd / "gated.py").write_text(GATED)
    (login.cwd / "x.yaml").write_text(f"{EXPERIMENT}algorithms: {algorithms}\nseeds: 1..{num_waiting}\n")
    job = login.run(f"sbatch --parsable {options} --wrap '{RUN} --cluster slurm'")
    assert wait_until(lambda: len(list_tasks(login)) == num_waiting, 300), login.read_logs()
    return job


def assert_nodes_are_clean(login):
    login.wait_for_jobs()
    assert wait_until(lambda: "python" not in login.run("cat /proc/[0-9]*/comm || true"), 60)


def test_guide_gives_the_local_tables_on_both_engines(login, tmp_path):
    kernel = find_kernel()
    assert kernel is not None, "the guest kernel is not built: make setup"
    login.run("mkdir -p ~/.cache/wan-testbed")
    shutil.copytree(kernel.parent, login.home / ".cache/wan-testbed/kernel-copy")
    write_files(GUIDE, login.cwd)
    for block in iter_blocks(GUIDE):
        if block.directive == "not run: needs Slurm" and "hosts.sbatch" not in block.text:
            login.run(block.text)
            login.wait_for_jobs()
    logs = login.read_logs()
    assert logs.count("4 tasks on 2 nodes") == 2 and logs.count(": done, ") == 8, logs
    assert not re.search("Traceback|error:|distributed", logs), logs
    assert len(list(login.cwd.glob("results/*/report.html"))) == 2
    assert_nodes_are_clean(login)

    write_files(GUIDE, tmp_path)
    for engine in ("virtual", "sim"):
        assert run_without_report(tmp_path, "sweep.yaml", "--engine", engine).returncode == 0
    assert read_tables(login.cwd / "results") == read_tables(tmp_path / "results") != {}


@pytest.mark.serial
def test_two_jobs_of_the_guide_train_on_real_hosts(login):
    (script,) = [block.text for block in iter_blocks(GUIDE) if block.language == "bash"]
    shells = [login.enter("first"), login.enter("second")]
    for shell in shells:
        write_files(GUIDE, shell.cwd)
        (shell.cwd / "hosts.sbatch").write_text(script)
        shell.run("sbatch hosts.sbatch")
    login.wait_for_jobs()
    for shell in shells:
        assert len(list_done(shell)) == 4, shell.read_logs()


def test_job_refuses_strangers_survives_a_killed_worker_and_can_be_watched(login):
    job = submit_gated(login, "--nodes 2 --ntasks 2", 2)
    watch = login.start("testbed watch")
    first_line = watch.stdout.readline()
    sockets = login.run(f"srun --jobid {job} --overlap --nodes 2 ss --no-header -ltnp")
    addresses = [line.split()[3] for line in sockets.splitlines() if '"python' in line]
    assert len(addresses) == 3, sockets  # the scheduler and two workers
    (login.cwd / "stranger.py").write_text(STRANGER)
    assert login.run(f"python stranger.py {' '.join(addresses)}").split() == ["refused"] * 6
    search = "grep -rls 'PRIVATE KEY' /tmp/tmp* /dev/shm /srv; true"
    assert login.run(f'srun --jobid {job} --overlap --nodes 2 sh -c "{search}"') == ""

    (victim,) = [task["worker"] for task in list_tasks(login) if task["node"] == "n2"]
    login.run(f"srun --jobid {job} --overlap --nodes 1 --ntasks 1 --nodelist n2 sh -c 'kill -KILL {victim}'")
    assert wait_until(lambda: "lost Dask worker" in login.read_logs(), 120)
    login.run("touch go")
    output = first_line + watch.communicate(timeout=300)[0]
    assert watch.returncode == 0 and "failed" not in output and output.count(": done") == 2, output
    assert_nodes_are_clean(login)
    assert len(list_done(login)) == 2 and "Traceback" not in login.read_logs(), login.read_logs()


@pytest.mark.parametrize(
    "options", ["--ntasks 2 --gpus-per-task 1 --cpus-per-task 1", "--ntasks 2 --gres gpu:2 --exclusive"]
)
def test_tasks_of_one_node_have_their_own_cpus_and_gpus(login, options):
    submit_gated(login, f"--nodes 1 {options}", 2)
    first, second = list_tasks(login)
    assert {first["gpus"], second["gpus"]} == {"0", "1"}
    assert set(first["cpus"]).isdisjoint(second["cpus"])


def test_one_task_uses_all_cpus_of_an_exclusive_node(login):
    submit_gated(login, "--nodes 1 --exclusive", 2)
    first, second = list_tasks(login)
    assert first["worker"] == second["worker"]


def test_cancelled_and_requeued_jobs_keep_finished_runs_and_resume(login):
    job = submit_gated(login, "--nodes 2 --ntasks 2", 1, "[ssgd, ./gated.py]")
    assert wait_until(lambda: len(list_done(login)) == 1, 300)
    finished = list_done(login)
    login.run(f"scancel {job}; rm entered-*")
    assert_nodes_are_clean(login)

    job = submit_gated(login, "--nodes 2 --ntasks 2 --open-mode append", 1, "[ssgd, ./gated.py]")
    login.run(f"scontrol requeue {job}")
    assert wait_until(lambda: login.run("squeue --noheader --format %T") == "PENDING", 120)
    assert list_done(login) == finished
    login.run("touch go")
    assert_nodes_are_clean(login)
    assert len(list_done(login)) == 2 and finished.items() <= list_done(login).items()
    assert "Traceback" not in login.read_logs(), login.read_logs()


def test_sweep_that_logs_its_job_finishes_across_three_jobs(login):
    (login.cwd / "logs_job.py").write_text(LOGGING)
    sweep = "algorithms: [./logs_job.py]\nseeds: 1..3\nmatrix: {workload.lr: [0.1, 0.2]}\n"
    (login.cwd / "x.yaml").write_text(EXPERIMENT + sweep)
    submissions = [
        f"--nodelist n1 --wrap '{RUN} --jobs 6'",
        f"--nodes 2 --ntasks 4 --wrap '{RUN} --cluster slurm'",
        f"--nodelist n2 --cpus-per-task 2 --wrap '{RUN}'",
    ]
    finished = {}
    for seed, options in enumerate(submissions, start=1):
        job = login.run(f"touch go-{seed}; sbatch --parsable {options}")
        assert wait_until(lambda: len(list_done(login)) == 2 * seed, 300), login.read_logs()  # noqa: B023
        if seed < len(submissions):
            login.run(f"scancel {job}")
        login.wait_for_jobs()
        assert finished.items() <= list_done(login).items(), login.read_logs()
        finished = list_done(login)
        logs = [path.read_text() for path in login.cwd.glob(f"results/x/*/*/seed={seed}/output.log")]
        assert len(logs) == 2 and all(f"job {job} on" in log for log in logs)
    assert "repeating" not in login.read_logs() + login.run(RUN)
    assert list_done(login) == finished


def test_python_tunes_and_adds_seeds_with_custom_data_and_without_locks(login, tmp_path):
    text = EXPERIMENT.replace("digits", "./mine.py:load") + "algorithms: [ssgd, fedavg]\n"
    text += "tune: {lr: [0.05, 0.2], seeds: [1001]}\nseeds: {auto: {max_seeds: 6}}\n"
    for directory in (login.cwd, tmp_path):
        (directory / "x.yaml").write_text(text)
        (directory / "mine.py").write_text(LOADER)
    (login.cwd / "script.py").write_text('import testbed as tb\n\ntb.run("x.yaml", cluster="slurm")\n')
    build_library(login.cwd / "no_locks.so", "/srv")
    # The job outlives the script, whose step must have ended.
    script = "LD_PRELOAD=$PWD/no_locks.so python script.py && sleep 2 && squeue --steps --format %j >steps"
    login.run(f"sbatch --nodes 2 --ntasks 2 --wrap '{script}'")
    login.wait_for_jobs()
    logs = login.read_logs()
    assert logs.count("does not support locks") == 1 and "excluded" not in logs, logs
    assert "testbed" not in (login.cwd / "steps").read_text()
    assert run_without_report(tmp_path, "x.yaml").returncode == 0
    assert read_tables(login.cwd / "results") == read_tables(tmp_path / "results") != {}


def test_failed_srun_gets_one_message(login):
    (login.cwd / "x.yaml").write_text(f"{EXPERIMENT}algorithms: [ssgd]\n")
    login.run(f"sbatch --wait --wrap 'SLURM_NTASKS=2 SLURM_CPUS_PER_TASK=64 {RUN} --cluster slurm'", code=2)
    (message,) = login.read_logs().splitlines()
    assert "cannot start its workers" in message and "Unable to create step" in message
    assert not (login.cwd / "results").exists()


@pytest.mark.skipif(not get_instruction_set(NATIVE).startswith("avx"), reason="needs a vector extension to hide")
def test_workers_may_have_another_type_of_cpu_than_the_command(login):
    """Their new trials must not count as stale, even with `--rerun-stale`."""
    text = EXPERIMENT.replace("softmax", "./net.py:model") + "algorithms: [fedavg]\n"
    (login.cwd / "x.yaml").write_text(text + "tune: {lr: [0.05, 0.2], seeds: [1001]}\n")
    (login.cwd / "net.py").write_text(MODEL)
    prolog = login.cwd / "prolog"
    prolog.write_text("#!/bin/sh\necho export GLIBC_TUNABLES=glibc.cpu.hwcaps=-AVX2\n")
    prolog.chmod(0o755)
    login.run(f"salloc --quiet env SLURM_TASK_PROLOG=$PWD/prolog {RUN} --cluster slurm --rerun-stale")
    finished = list_done(login)
    assert all("native x86_64" in path.with_name("env.json").read_text() for path in finished)

    output = login.run(f"srun {RUN} --set seeds=1..2")
    assert output.count("different types of CPU") == 1 and "(earlier)" not in output, output
    assert len(list_done(login)) == len(finished) + 1 and finished.items() <= list_done(login).items()
