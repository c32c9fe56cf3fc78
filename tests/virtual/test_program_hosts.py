"""Tests that the hosts of `testbed exec` behave like separate machines."""

import json
import os
import sys
import tempfile
import time
from pathlib import Path

import pytest

from testbed.paths import get_cache_dir
from tests.support.cli import VENV_PATH, run_cli

pytestmark = [pytest.mark.exhaustive, pytest.mark.usefixtures("kernel")]

NETWORK = "network: {preset: star, workers: 3, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}\n"
ISOLATION = """
import json, os, socket, subprocess, sys, time
from pathlib import Path
host, name = socket.gethostname(), sys.argv[1]
directories = ["/tmp", "/dev/shm", os.environ["HOME"], os.environ["TMPDIR"]]
for directory in directories:
    Path(directory, f"{name}-{host}").touch()
Path(f"from-{host}").touch()
server = socket.create_server(("::", 7000), family=socket.AF_INET6, dualstack_ipv6=True)
time.sleep(1)
for peer in ("::1", "w1"):
    socket.create_connection((peer, 7000))
time.sleep(1)
login = "echo $(cat /etc/hostname /proc/sys/kernel/random/boot_id) $RANK $NODE_RANK $WORLD_SIZE $HOME $PWD /dev/shm/*"
print(json.dumps({
    "files": [[file.name for file in Path(directory).glob(f"{name}-*")] for directory in directories],
    "shared": sorted(file.name for file in Path().glob("from-*")),
    "input": Path(sys.argv[2]).read_text(),
    "interfaces": sorted(os.listdir("/sys/class/net")),
    "boot_id": Path("/proc/sys/kernel/random/boot_id").read_text().strip(),
    "ipc": os.readlink("/proc/self/ns/ipc"),
    "home": os.environ["HOME"],
    "accelerate": json.loads(Path.home().joinpath(".cache/huggingface/accelerate/default_config.yaml").read_text()),
    "client": server.accept()[0].getpeername()[0],
    "login": subprocess.check_output(["ssh", "-x", "-o", "A=b", "w2", login], text=True).split(),
}))
"""
POLLING = """
import asyncio, contextlib, ctypes, json, mmap, os, select, socket, sys, threading, time
sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
sock.bind(("", 7000))
sock.setblocking(False)
others = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) for _ in range(8)]

def until_readable():
    while not select.select([sock], [sock], [])[0]:  # always writable
        pass
    sock.recv(10)

def until_received():
    while True:
        for candidate in (*others, sock):
            with contextlib.suppress(BlockingIOError):
                return candidate.recv(10)

def until_thread_ends():
    thread = threading.Thread(target=lambda: (select.select([sock], [], []), sock.recv(10)))
    thread.start()
    while thread.is_alive():
        os.sched_yield()

async def switch():
    for _ in range(200):
        await asyncio.sleep(0)

def measure(function):
    start = time.monotonic()
    function()
    return time.monotonic() - start

def until_deadline():
    deadline = time.monotonic() + 0.01
    while time.monotonic() < deadline:
        pass

def wait_until(when):
    time.sleep(when - time.monotonic())

origin = time.monotonic() // 10 * 10 + 10
if sys.argv[1] == "0":
    wait_until(origin)
    report = {"asyncio": measure(lambda: asyncio.run(switch()))}
    for index, function in enumerate((until_readable, until_received, until_thread_ends)):
        wait_until(origin + 10 * index + 5)
        report[function.__name__] = measure(function)
    wait_until(origin + 40)
    until_deadline()
    code = mmap.mmap(-1, 4096, prot=7)
    code.write(bytes.fromhex("0f31 48c1e220 4809d0 c3"))  # rdtsc; shl rdx, 32; or rax, rdx; ret
    rdtsc = ctypes.CFUNCTYPE(ctypes.c_uint64)(ctypes.addressof(ctypes.c_char.from_buffer(code)))
    before = rdtsc()
    time.sleep(100)
    report["ticks"] = rdtsc() - before
else:
    for index in range(3):
        wait_until(origin + 10 * index + 7)
        sock.sendto(b"x", ("w1", 7000))
    wait_until(origin + 40.002)
    report = {"late": time.monotonic() - origin - 40.002}
print(json.dumps(report))
"""
START = """
import atexit, json, multiprocessing, os, pickle, platform, random, sys, tempfile
import MODULE

FILE = __file__

class Point:
    pass

def report():
    print(json.dumps({
        "warm": b"warm_start" in open("/proc/self/cmdline", "rb").read(),
        "random": [random.random(), DRAW, multiprocessing.current_process().authkey.hex()],
        "same": [
            FILE, __name__, repr(__spec__), type(__loader__).__name__, sys.argv, sys.path[0],
            platform.node(), tempfile.gettempdir(), os.path.expanduser("~"), os.getcwd(), os.environ["RANK"],
            len(pickle.dumps(Point())),
        ],
    }))

atexit.register(report)
"""


def execute(directory: Path, *args: str) -> dict[str, list]:
    """Run `testbed exec` on net.yaml and return the JSON lines of each host."""
    result = run_cli(directory, "exec", "net.yaml", "--timeout", "240", *args, PATH=VENV_PATH)
    assert result.returncode == 0, result.stderr
    reports = {}
    for line in result.stdout.splitlines():
        name, _, text = line.partition(" | ")
        reports.setdefault(name.split()[0], []).append(json.loads(text))
    return reports


def test_hosts_are_isolated(tmp_path: Path) -> None:
    (tmp_path / "net.yaml").write_text(NETWORK)
    (tmp_path / "check.py").write_text(ISOLATION)
    with tempfile.NamedTemporaryFile("w", dir="/tmp") as file:
        print("readable", end="", file=file, flush=True)
        name = os.path.basename(file.name)
        reports = execute(tmp_path, "--hosts", "w1,w2", "--", "python", "-S", "check.py", name, file.name)
    (first,), (second,) = reports["w1"], reports["w2"]
    for host, report in (("w1", first), ("w2", second)):
        assert report["files"] == [[f"{name}-{host}"]] * 4
        assert (report["shared"], report["input"]) == (["from-w1", "from-w2"], "readable")
        assert (report["interfaces"], report["client"]) == (["lo", f"{host}-eth0"], "::1")
        assert (report["accelerate"]["use_cpu"], report["accelerate"]["main_process_ip"]) == (True, "w1")
        # MPI launchers start their ranks like this.
        login = ["w2", second["boot_id"], "1", "1", "3", second["home"], str(tmp_path), f"/dev/shm/{name}-w2"]
        assert report["login"] == login
    assert all(first[key] != second[key] for key in ("boot_id", "ipc"))
    assert first["home"] == second["home"]  # one path with different files, as on separate machines
    assert (tmp_path / "from-w2").exists() and not list(Path("/tmp").glob(f"{name}-*"))


def test_busy_polling_starves_nothing(tmp_path: Path) -> None:
    (tmp_path / "net.yaml").write_text(NETWORK)
    (tmp_path / "poll.py").write_text(POLLING)
    reports = execute(tmp_path, "--hosts", "w1,w2", "--", "python", "-S", "poll.py", "{rank}")
    (poller,), (sender,) = reports["w1"], reports["w2"]
    # Each datagram is sent 2 s after the wait begins, and crosses two links with 20 ms of latency each.
    for wait in ("until_readable", "until_received", "until_thread_ends"):
        assert poller[wait] == pytest.approx(2.04, abs=0.001), wait
    assert poller["asyncio"] < 0.005  # an event loop with ready callbacks is not waiting
    assert sender["late"] < 0.001  # its timer expired 2 ms into the other host's 10 ms loop
    assert poller["ticks"] == pytest.approx(100e9, rel=1e-5)  # 100 virtual seconds at 1 GHz


@pytest.mark.parametrize(
    ("module", "draw"),
    [("numpy", "numpy.random.rand()"), ("torch", "torch.rand(1).item()")],
)
def test_warm_start_equals_cold_start(tmp_path: Path, module: str, draw: str) -> None:
    programs = (
        "programs: [{run: python src/start.py a, on: [w1, w2]}, {run: python src/start.py a, on: w1, after: 9 s}]"
    )
    (tmp_path / "net.yaml").write_text(NETWORK + programs)
    (tmp_path / "src").mkdir()
    (tmp_path / "src/start.py").write_text(START.replace("MODULE", module).replace("DRAW", draw))
    reports = execute(tmp_path)
    (warm, cold), (other,) = reports["w1"], reports["w2"]
    assert (warm["warm"], other["warm"], cold["warm"]) == (True, True, False)
    assert warm["same"] == cold["same"] and warm["same"][0] == str(tmp_path / "src/start.py")
    assert "w2" in other["same"]
    assert all(len(set(values)) == 3 for values in zip(warm["random"], other["random"], cold["random"], strict=True))


def test_mpi_ranks_replace_host_ranks(tmp_path: Path) -> None:
    # The variables with which Open MPI and MPICH start the fourth of six ranks, two per host.
    (tmp_path / "net.yaml").write_text(NETWORK)
    (tmp_path / "rank.py").write_text(
        "import os\nprint([int(os.environ[name]) for name in ('RANK', 'WORLD_SIZE', 'LOCAL_RANK', 'NODE_RANK')])"
    )
    open_mpi = " ".join(f"OMPI_COMM_WORLD_{value}" for value in ("RANK=3", "SIZE=6", "LOCAL_RANK=1", "LOCAL_SIZE=2"))
    mpich = "PMI_RANK=3 PMI_SIZE=6 MPI_LOCALRANKID=1 MPI_LOCALNRANKS=2"
    script = "; ".join(f"ssh w2 {variables} python rank.py" for variables in (open_mpi, mpich, f"{mpich} RANK=5"))
    reports = execute(tmp_path, "--hosts", "w1,w3", "--", "sh", "-c", script)
    assert reports["w1"] == reports["w3"] == [[3, 6, 1, 1], [3, 6, 1, 1], [5, 3, 0, 1]]


def test_warns_about_discarded_output(tmp_path: Path) -> None:
    (tmp_path / "net.yaml").write_text(NETWORK)
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        result = run_cli(tmp_path, "exec", "net.yaml", "--hosts", "w1", "--", "touch", f"{directory}/out", "kept")
        assert result.stderr.startswith(f"warning: {directory}/out is private to this host and was discarded; ")
        assert not os.listdir(directory) and (tmp_path / "kept").exists()


def test_warns_about_discarded_checkpoint(tmp_path: Path) -> None:
    (tmp_path / "net.yaml").write_text(NETWORK)
    (tmp_path / "train.sh").write_text("touch /var/tmp/a.lock /var/tmp/wan-testbed-model.pt")
    result = run_cli(tmp_path, "exec", "net.yaml", "--hosts", "w1", "--", "sh", "train.sh")
    assert result.stderr.startswith("warning: /var/tmp/wan-testbed-model.pt is private to this host and was discarded")


def test_shell_syntax(tmp_path: Path) -> None:
    programs = """
programs:
  - run: rank=7; echo "[{rank}, ${rank}, $WORLD_SIZE]" | cat > {host}.txt && cat {host}.txt
    on: [w1, w3]
"""
    (tmp_path / "net.yaml").write_text(NETWORK + programs)
    assert execute(tmp_path) == {"w1": [[0, 7, 2]], "w3": [[1, 7, 2]]}


def test_reports_out_of_memory(tmp_path: Path) -> None:
    (tmp_path / "net.yaml").write_text(NETWORK + "fidelity: {memory: 280 MB}")
    code = "import sys, time; data = [b'x' * 10**7 for _ in range(40 * int(sys.argv[1]))]; time.sleep(1)"
    result = run_cli(tmp_path, "exec", "net.yaml", "--hosts", "w1,w2", "--", sys.executable, "-Sc", code, "{rank}")
    assert result.returncode == 1
    assert "failed: w2 (out of memory)" in result.stderr and "fidelity: {memory: " in result.stderr


def test_reads_thousands_of_directories_without_waiting(tmp_path: Path) -> None:
    """Each listing maps 18 pages into the kernel's process on the host, which allows 65,530 mappings by default."""
    (tmp_path / "net.yaml").write_text(NETWORK)
    code = "import os; print(sum('net.yaml' in os.listdir() for _ in range(6000)))"
    result = run_cli(tmp_path, "exec", "net.yaml", "--hosts", "w1", "--", sys.executable, "-Sc", code)
    assert (result.returncode, result.stdout) == (0, "6000\n"), result.stderr


def test_date_placeholders_cache_and_failed_service(tmp_path: Path) -> None:
    (tmp_path / "w1.sh").write_text(
        "#!/bin/sh\nsleep 2; date -u +%s; echo $TORCH_EXTENSIONS_DIR; od -N8 /dev/urandom; date +%N; echo end >&2\n"
    )
    (tmp_path / "w1.sh").chmod(0o755)
    programs = 'programs: [{run: "false", on: w2, service: true}, {run: "./{host}.sh", on: w1}]'
    (tmp_path / "a.yaml").write_text(NETWORK + programs)
    before = time.time()
    runs = [run_cli(tmp_path, "exec", "a.yaml", *options) for options in ((), ("--date", "2033-05-18T03:33:20"))]
    (today, cache, *rest), (fixed, _, *same) = (
        [line.split("| ")[1] for line in run.stdout.splitlines()] for run in runs
    )
    assert before < int(today) < time.time() + 86_410 and 0 <= int(fixed) - 2_000_000_002 < 3
    assert rest == same  # the date changes neither random numbers nor timings
    assert cache == str(get_cache_dir() / "torch_extensions")
    assert runs[0].stderr.index("this service exited with code 1") < runs[0].stderr.index("| end")


def test_program_without_metrics_is_not_ranked(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(
        NETWORK + "horizon: {time: 10 s, target: 80%}\nfidelity: {flows: 0}\nprograms:\n"
        "  logged: {run: sleep 1; echo top-1 90%, on: w1, metrics: 'top-1 (?P<accuracy>[0-9]+)', date: 2030-01-02}\n"
        "  silent: {run: sleep 1, on: w1}\n"
    )
    result = run_cli(tmp_path, "run", "a.yaml", "--jobs", "1")
    assert "logged reaches 80% in 1" in result.stdout and "no metrics" in result.stdout, result.stderr
    assert "Speedup" not in result.stdout and "does not reach" not in result.stdout
    (stored,) = tmp_path.glob("results/a/logged/*/env.json")
    assert json.loads(stored.read_text())["guest_date"] == "2030-01-02T00:00:00+00:00"
