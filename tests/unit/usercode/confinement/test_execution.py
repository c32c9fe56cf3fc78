"""What confined code can reach, and what remains of it."""

import logging
import os
import signal
import socket
import sys
import time
from textwrap import dedent, indent

import pytest

from testbed.errors import UserError
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.encoding import file_error
from testbed.usercode.confinement.context import PROCESS
from testbed.usercode.confinement.execution import call_confined, find_refusal
from tests.support.timeout import TIMEOUT

IMPORTS = """
import os, socket, subprocess, time
from pathlib import Path
from testbed.usercode.confinement.context import PROCESS, allow_fork
from testbed.usercode.confinement.execution import call_confined, find_refusal, run_confined
allow_fork()
"""
DAEMON = 'subprocess.run("setsid sleep 3600 &", shell=True)'


def python(source):
    return sys.executable, "-B", "-c", IMPORTS + dedent(source)


def confined(source):
    return python(f"def task():\n{indent(dedent(source), '    ')}\ncall_confined(task)")


def test_writes_succeed_and_are_discarded(account):
    before = account.snapshot()
    source = """
        os.rename("logs", "archive")
        line = "echo ' more' >> weights.txt; chmod 0 archive/old.txt; mv ~/notes.txt .; touch $TMPDIR/x; cat w*; ls *e"
        subprocess.run(["sh", "-ec", line], check=True)
    """
    assert account.run(*confined(source)) == "trained more\nold.txt\n"
    assert account.snapshot() == before
    assert list((account.root / "tmp").iterdir()) == []


@pytest.mark.slow
def test_changes_to_existing_files_are_noticed(account):
    commands = {
        "cat weights.txt > new.txt; mkdir -p logs/a ~/b; touch logs/a/c; rm new.txt": False,
        "printf trained > weights.txt; : >> logs/old.txt": False,
        "printf untuned > weights.txt": True,
        "echo more >> ~/notes.txt": True,
        "rm weights.txt": True,
        "mv logs/old.txt logs/older.txt": True,
        "rm -r logs; mkdir logs": True,
        "ln -sf logs weights.txt": True,
    }
    source = f"""
        def task(command):
            subprocess.run(["sh", "-ec", command], check=True)
            return PROCESS.ask_parent("has_changed_existing_files")

        print({{command: call_confined(task, command) for command in {list(commands)}}})
    """
    assert account.run(*python(source)) == f"{commands}\n"


@pytest.mark.skipif(os.geteuid() != 0, reason="requires root")
def test_files_of_another_group_are_writable(account):
    account.write({"../shared/team/log.txt": "1"})
    for path in (account.root / "files").rglob("*"):
        os.chown(path, -1, 4321)
    before = account.snapshot()
    source = """
        subprocess.run("echo 2 >> logs/old.txt", shell=True, check=True)
        with open("../shared/team/log.txt", "a") as file:
            file.write("2")
        subprocess.run("cat ../shared/team/log.txt logs/old.txt", shell=True)
    """
    assert account.run(*confined(source)) == "12old2\n"
    assert account.snapshot() == before


def test_mounts_in_the_project_are_visible_and_protected(account):
    account.write({"disk, a:b/hidden": "", "mounted.txt": "", "large.bin": ""})
    os.truncate(account.project / "large.bin", 33 * 2**20)
    before = account.snapshot()
    source = """
        open("large.bin", "w").close()
        subprocess.run("echo 2 | tee -a d*/x weights.txt mounted.txt > new; cat d*/x mounted.txt", shell=True)
    """
    script = 'mount -t tmpfs none d*; (cd d*; echo 1 > x); mount --bind ~/notes.txt mounted.txt; "$@"; cat d*/*'
    # The second user namespace has no privileges over these mounts.
    unprivileged = ("unshare", "--map-user=7", "--map-group=7") if account.uid else ()
    output = account.run("unshare", "-rm", "sh", "-ec", script, "sh", *unprivileged, *confined(source))
    assert output == "1\n2\nnotes2\n1\n"
    assert account.snapshot() == before


@pytest.mark.parametrize("offline", [True, False])
def test_servers_are_reachable_only_online(account, offline):
    path = str(account.home / "daemon.sock")
    with socket.create_server(("127.0.0.1", 0)) as tcp, socket.create_server(path, family=socket.AF_UNIX):
        client = f"""
            import socket
            print(socket.socket().connect_ex({tcp.getsockname()}) == 0)
            print(socket.socket(socket.AF_UNIX).connect_ex({path!r}) == 0)
        """
        account.write({"client.py": client})
        output = account.run(*python(f"print(run_confined('client', timeout=900, offline={offline}).stdout.decode())"))
    assert output.split() == [str(not offline)] * 2


def test_the_machine_cannot_be_administered(account):
    source = f"""
        status = subprocess.check_output("grep CapEff /proc/self/status", shell=True)
        print(int(status.split()[1], 16) >> 5)  # the first five concern files
        print([path for path in ("/sys", "/proc/sys") if not os.statvfs(path).f_flag & os.ST_RDONLY])
        print([path for path in Path("/dev").iterdir() if path.is_block_device()])
        print(os.path.exists("/proc/{os.getpid()}"))
    """
    assert account.run(*confined(source)).split() == ["0", "[]", "[]", "False"]


@pytest.mark.slow
def test_no_process_outlives_a_timeout(account):
    account.write({"slow.py": f"import subprocess, time\n{DAEMON}\ntime.sleep(3600)"})
    assert account.run(*python("print(run_confined('slow', timeout=0.5).timed_out)")) == "True\n"
    assert account.list_processes() == []


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_an_interrupted_task_leaves_nothing(account, number):
    before = account.snapshot()
    source = f"""
        {DAEMON}
        Path("partial.zip").touch()
        print("started")
        time.sleep(3600)
    """
    with account.start(*confined(source)) as process:
        assert process.stdout.readline() == "started\n"
        assert len(account.list_processes()) > 1
        account.run(*confined("pass"))
        assert list((account.root / "tmp").rglob("partial.zip")), "the storage of a running task was deleted"
        process.send_signal(number)
        process.communicate(timeout=TIMEOUT)
    deadline = time.monotonic() + TIMEOUT
    while account.list_processes() and time.monotonic() < deadline:
        time.sleep(0.05)
    assert account.list_processes() == []
    assert account.snapshot() == before
    account.run(*confined("pass"))
    assert list((account.root / "tmp").iterdir()) == []


def test_code_still_runs_without_namespaces(account):
    script = 'echo 0 > /proc/sys/user/max_mnt_namespaces; exec "$@"'  # a limit of the new user namespace only
    command = python("print(call_confined(abs, -3), run_confined('colorsys', timeout=900).returncode, find_refusal())")
    assert account.run("unshare", "-r", "sh", "-ec", script, "sh", *command).startswith("3 0 creating namespaces")


def fail_loudly(path):
    print("printed", call_confined(abs, -1))
    logging.getLogger("testbed.example").warning("logged %d", 2)
    raise file_error(path, 3, "wrong.")


@pytest.mark.parametrize("can_fork", [True, False])
def test_output_log_and_errors_reach_the_caller(tmp_path, monkeypatch, capsys, caplog, can_fork):
    monkeypatch.setattr(PROCESS, "can_fork", can_fork)
    monkeypatch.setattr(logging.getLogger("testbed"), "propagate", True)
    with pytest.raises(SpecError) as caught:
        call_confined(fail_loudly, tmp_path)
    assert [item.line for item in caught.value.diagnostics] == [3]
    assert capsys.readouterr().out == "printed 1\n"
    assert set(caplog.messages) == {"logged 2"}


def test_a_crash_is_an_error_message():
    if reason := find_refusal():
        pytest.skip(reason)
    with pytest.raises(UserError, match="exit code 7"):
        call_confined(os._exit, 7)
