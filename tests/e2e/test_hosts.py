"""The hosts engine in real time, on machines that share nothing. The tests assert losses and outcomes, never times."""

import os
import signal
import sys
from pathlib import Path

import pytest
import torch

from tests.support.cli import run_without_report
from tests.support.host_lab import MASTER_ADDR, MASTER_PORT, TOKEN, WITHOUT_REPORT, Lab, wait_until
from tests.support.host_results import assert_equal_losses, count_steps, read_fidelity, read_table

pytestmark = [pytest.mark.serial, pytest.mark.timeout(900)]

NETWORK = "network: {preset: star, workers: 2, links: {bandwidth: 1 Gbit/s, rtt: 0.2 ms}}\n"
FIVE = f"""{NETWORK}\
workload: {{data: digits, model: mlp, batch_size: 32, lr: 0.2, lr_warm_up: 10 steps, lr_cosine: 100 steps}}
compute: {{step: 50 ms}}
algorithms: [ssgd, {{fedavg: {{local_steps: 2}}}}, nbsync, netmax, adpsgd]
horizon: {{time: 3 s, evaluate_every: 0.05 s, target: 60%}}
"""
STRAY = f"""\
import contextlib, itertools, os, socket, time
from testbed.node.wire.wire_format import HEADER, HELLO, MAGIC, pack

messages = [
    b"GET / HTTP/1.1\\r\\nHost: 10.9.0.1\\r\\nUser-Agent: a health check\\r\\nAccept: */*\\r\\n\\r\\n",
    HEADER.pack(MAGIC, 0, 0, 0, 0.0, 1 << 50, 0).ljust(64, b"\\0"),
    pack(HELLO, 0, 0.0, {{"name": "w1", "bulk": 0}}).header,
    os.urandom(32) + pack(HELLO, 0, 0.0, {{"name": "w1", "bulk": 0}}).header,
    b"",
]
targets = [("10.9.0.1", {MASTER_PORT + 1}), ("10.9.0.1", 7000), ("10.9.0.2", 7001)]
connections = []
for message, target in itertools.cycle(itertools.product(messages, targets)):
    with contextlib.suppress(OSError):
        connections = [*connections[-20:], socket.create_connection(target, 5)]
        connections[-1].sendall(message)
        print(target[1], flush=True)
    time.sleep(0.05)
"""


def test_five_algorithms_under_torchrun_ignore_strangers(tmp_path):
    with Lab(tmp_path, 3, {"five.yaml": FIVE, "stray.py": STRAY}) as lab:
        project = lab.get_project(0)
        assert run_without_report(project, "five.yaml", "--engine", "sim", "--jobs", "1").returncode == 0
        tls = lab.create_certificates()
        stray = lab.start(2, [sys.executable, "stray.py"])
        impostor = lab.run_testbed(2, "five.yaml", TESTBED_TOKEN="another", **tls)
        commands = lab.torchrun("five.yaml", **tls)
        assert [command.wait() for command in commands] == [0, 0, 0], commands[0].output
        assert impostor.wait() == 2
        assert "rank 0 has another TESTBED_TOKEN" in impostor.output
        assert set(stray.output.split()) == {str(MASTER_PORT + 1), "7000", "7001"}

    real, simulated = project / "results/five-hosts", project / "results/five-sim"
    for label in ("ssgd", "fedavg"):  # the server learns of the warm-up only from messages
        assert_equal_losses(real / label / "seed=1", simulated / label / "seed=1", min_rounds=3)
    for label in ("nbsync", "netmax", "adpsgd"):
        metrics = read_table(real / label / "seed=1", "metrics")
        assert metrics[-1]["loss"] < metrics[0]["loss"]
        assert min(count_steps(real / label / "seed=1", worker) for worker in ("w1", "w2")) > 0

    hosts = read_fidelity(real / "ssgd/seed=1")["hosts"]
    assert [host["hostname"] for host in hosts.values()] == ["machine0", "machine1", "machine2"]
    for host in hosts.values():
        for clock in host["clock"]:
            assert clock["offset"] == pytest.approx(1000 * host["rank"], abs=clock["bound"] + 1e-6)
    assert "Predicted and real (simulation, 1 seed)" in commands[0].output
    assert (real / "predicted_and_real.png").exists()
    assert "rank 2: w2 in" in commands[0].output
    keys = [(lab.get_project(rank) / f"tls/{rank}.key").read_text().splitlines()[1] for rank in range(3)]
    for secret in (TOKEN, *keys):
        assert not any(secret.encode() in file.read_bytes() for file in real.rglob("*") if file.is_file())
    assert not (lab.get_project(1) / "results").exists()


KILLED = f"""{NETWORK.replace("workers: 2", "workers: 3")}\
workload: {{data: digits, model: softmax, batch_size: 32, lr: 0.1}}
compute: {{step: 100 ms}}
algorithms: [{{adpsgd: {{graph: complete}}}}, ssgd]
horizon: {{time: 12 s, evaluate_every: 1 s, target: 80%}}
"""


def wait_for_records(run, worker):
    wait_until((run / "records" / f"{worker}-spans.jsonl").exists, f"rank 0 has records of {worker}")


def assert_nothing_is_left(lab):
    wait_until(lambda: not lab.list_processes(), "all processes have ended")
    assert [path for path in lab.root.glob("host*/tmp/*") if path.name.startswith("wan-testbed")] == []


def test_killing_a_worker_and_then_rank_0_leaves_no_process_and_keeps_finished_runs(tmp_path):
    with Lab(tmp_path, 4, {"killed.yaml": KILLED}) as lab:
        results = lab.get_project(0) / "results/killed-hosts"
        gossip, ssgd = results / "adpsgd/seed=1", results / "ssgd/seed=1"
        commands = lab.run_everywhere("killed.yaml")
        wait_for_records(gossip, "w3")
        lab.kill_command(3)
        assert [command.wait() for command in commands[:3]] == [1, 1, 1], commands[0].output
        assert_nothing_is_left(lab)
        record = read_fidelity(gossip)
        assert "w3 was lost at" in record["degraded"][0]
        assert "the workers' average lacks its model from 1 s on" in record["degraded"][0]
        (failure,) = record["observed"]["failures"]
        assert count_steps(gossip, "w3") > 0
        assert min(count_steps(gossip, worker, since=failure["time"]) for worker in ("w1", "w2")) > 0
        assert (ssgd / "FAILED").read_text().startswith("not started, as w3 was lost")

        finished = (gossip / "DONE").stat().st_mtime_ns
        commands = lab.run_everywhere("killed.yaml")
        wait_for_records(ssgd, "w1")
        lab.kill_command(0)
        for command in commands[1:]:
            assert command.wait() == 1
            assert "rank 0 was lost" in command.output
        assert_nothing_is_left(lab)
        assert (gossip / "DONE").stat().st_mtime_ns == finished
        assert not (ssgd / "DONE").exists()


def test_frozen_host_and_killed_node_do_not_hang_a_synchronous_run(tmp_path):
    text = KILLED.replace("{adpsgd: {graph: complete}}, ", "").replace("12 s", "1 h") + "failure_timeout: 3 s\n"
    with Lab(tmp_path, 4, {"frozen.yaml": text}) as lab:
        run = lab.get_project(0) / "results/frozen-hosts/ssgd/seed=1"
        commands = lab.run_everywhere("frozen.yaml")
        wait_for_records(run, "w3")
        for pid in lab.list_processes(3):
            os.kill(pid, signal.SIGSTOP)
        _, node, *_ = (pid for pid, line in lab.list_processes(2).items() if "hosts.agent" in line)
        os.kill(node, signal.SIGKILL)
        assert [command.wait() for command in commands[:3]] == [0, 0, 1], commands[0].output
        assert "the process of w2 ended (SIGKILL)" in commands[2].output
        for pid in lab.list_processes(3):
            os.kill(pid, signal.SIGCONT)
        assert commands[3].wait() == 1
        assert_nothing_is_left(lab)
    degraded = "; ".join(read_fidelity(run)["degraded"])
    assert "w2 was lost" in degraded
    assert "no worker computed any more" in degraded


MODEL = """\
import torch

def build():
    return torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(64, 16), torch.nn.Tanh(), torch.nn.Linear(16, 10))
"""
ALGORITHM = """\
import os
from pathlib import Path

from algorithms.ssgd import SSGD

class Mine(SSGD):
    async def worker(self, node):
        print("token:", os.environ.get("TESTBED_TOKEN"))
        Path("note.txt").write_text(node.name)
        await super().worker(node)
"""
CUSTOM = f"""{NETWORK}\
workload: {{data: digits, model: ./model.py:build, batch_size: 32, lr: 0.5, save_model: true}}
compute: {{step: measured}}
algorithms: [./mine.py]
horizon: {{time: 10 min, evaluate_every: 0.05 s, target: 80%, until_target: true}}
"""


def test_custom_code_stops_at_its_target_saves_its_model_and_resumes(tmp_path):
    with Lab(tmp_path, 3, {"custom.yaml": CUSTOM, "model.py": MODEL, "mine.py": ALGORITHM}) as lab:
        commands = lab.torchrun("custom.yaml")
        assert [command.wait() for command in commands] == [0, 0, 0], commands[0].output
        commands = lab.run_everywhere("custom.yaml")
        assert [command.wait() for command in commands] == [0, 0, 0], commands[0].output
        assert "already done" in commands[0].output
    run = lab.get_project(0) / "results/custom-hosts/mine/seed=1"
    metrics = read_table(run, "metrics")
    assert max(row["accuracy"] for row in metrics) >= 0.8
    assert metrics[-1]["time"] < 599
    shapes = {name: tuple(tensor.shape) for name, tensor in torch.load(run / "final_model.pt").items()}
    assert shapes == {"1.weight": (16, 64), "1.bias": (16,), "3.weight": (10, 16), "3.bias": (10,)}
    assert (run / "output.log").read_text().count("token: None") == 2
    assert (run / "hosts/w2/note.txt").read_text() == "w2"


TABLE = """\
network: {preset: star, workers: 4, links: {bandwidth: 1 Gbit/s, rtt: 0.2 ms}}
workload: {data: {files: ./people.csv, label: y}, model: softmax, batch_size: 4, lr: 0.1}
compute: {step: 50 ms}
algorithms: [./mine.py]
horizon: {time: 2 s, evaluate_every: 1 s, target: 80%}
"""


def format_people(first_age):
    return "age,y\n" + "".join(f"{first_age + 7 * index % 31},{index % 2}\n" for index in range(100))


def test_one_message_names_every_host_that_is_not_ready(tmp_path):
    with Lab(tmp_path, 5, {"table.yaml": TABLE, "mine.py": ALGORITHM, "people.csv": format_people(20)}) as lab:
        (lab.get_project(1) / "mine.py").write_text(ALGORITHM.replace("note.txt", "other.txt"))
        (lab.get_project(2) / "people.csv").write_text(format_people(50))  # data that exists only at its site
        lab.configure("ip -n h3 route add unreachable 10.9.0.2/32")
        commands = [lab.run_testbed(rank, "table.yaml", "--timeout", "60") for rank in range(4)]
        commands.append(lab.run_testbed(4, "table.yaml", "--timeout", "60", TESTBED_TOKEN="another"))
        assert [command.wait() for command in commands] == [2] * 5
    assert not (lab.get_project(0) / "results").exists()
    for command in commands[:4]:
        assert "w4 (rank 4) did not join" in command.output
        assert "10.9.0.5 connected with another TESTBED_TOKEN" in command.output
        assert "w1 (rank 1, machine1) has other code (mine.py)" in command.output
        assert "w2 (rank 2, machine2) has other data (people.csv" in command.output
        assert "w1 (rank 1, machine1) is unreachable from w3 (10.9.0.2:7001, no route to host)" in command.output


def test_loss_of_the_worker_beside_rank_0_only_degrades_the_run(tmp_path):
    with Lab(tmp_path, 1, {"beside.yaml": KILLED.replace(", ssgd", "")}) as lab:
        launcher = [sys.executable, "-m", "torch.distributed.run", "--nproc-per-node", "4"]
        launcher += ["--rdzv-endpoint", f"{MASTER_ADDR}:{MASTER_PORT}"]
        command = lab.start(0, [*launcher, "-m", WITHOUT_REPORT, "run", "beside.yaml", "--engine", "hosts"])
        run = lab.get_project(0) / "results/beside-hosts/adpsgd/seed=1"
        wait_for_records(run, "w1")
        agents = [pid for pid, line in lab.list_processes().items() if "hosts.agent" in line]
        _, node, *_ = (pid for pid in agents if b"LOCAL_RANK=1\0" in Path(f"/proc/{pid}/environ").read_bytes())
        os.kill(node, signal.SIGKILL)
        command.wait()
    assert count_steps(run, "w2", since=10) > 0, command.output
    assert "w1 was lost at" in read_fidelity(run)["degraded"][0]


def test_run_keeps_its_final_model_although_a_disk_fills(tmp_path):
    text = CUSTOM.replace("./mine.py", "adpsgd").replace("measured", "200 ms").replace("lr: 0.5", "lr: 0.01")
    text = text.partition("horizon")[0] + "horizon: {time: 10 s, rounds: 1000, target: 80%}\n"
    with Lab(tmp_path, 3, {"full.yaml": text, "model.py": MODEL.replace("16", "4000")}) as lab:
        lab.configure(f"mount -t tmpfs -o size=20m none {tmp_path / 'host2/tmp'}")
        commands = lab.run_everywhere("full.yaml")
        assert [command.wait() for command in commands] == [0, 0, 0], commands[0].output
    run = lab.get_project(0) / "results/full-hosts/adpsgd/seed=1"
    assert "on machine2, but its TMPDIR has" in " ".join(commands[0].output.split())
    assert "TMPDIR was full on w2" in "; ".join(read_fidelity(run)["degraded"])
    assert read_fidelity(run)["observed"]["evaluate_every"] == 10 / 50  # 100 models of 1.2 MB exceed 100 MB
    assert {row["node"] for row in read_table(run, "metrics") if row["time"] == 10} >= {"w1", "w2"}
    assert (run / "final_model.pt").exists()
