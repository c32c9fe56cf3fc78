"""Which opens wait for the monitor, and what its log says about them."""

import json
import subprocess
import sys

import pytest

from testbed.usercode.open_log import OpenedFiles, OpenEvent
from testbed.usercode.open_monitor import LIST, STARTED
from tests.support.timeout import TIMEOUT

SCRIPT = """
import json, os, pathlib, signal, tempfile
from testbed.usercode.open_log import OpenRecorder, bypass_monitor, pause_recording
from testbed.usercode.open_monitor import attach

recorder = OpenRecorder(tempfile.TemporaryFile())
attach(recorder.socket.detach())
with pause_recording(), bypass_monitor():
    kept_open = open
    os.kill(recorder._monitor.pid, signal.SIGSTOP)  # an open that waits for it would never return
    texts = [open("sample").read(), pathlib.Path("sample").read_text()]
    os.kill(recorder._monitor.pid, signal.SIGCONT)
kept_open("later").close()
os.close(os.open("terminal", os.O_RDONLY | os.O_NOCTTY))
os.close(os.open("output", os.O_WRONLY | os.O_NOCTTY | os.O_DSYNC))
events = [(event.kind, os.path.basename(event.path)) for event in recorder.read_events()]
print(json.dumps([texts, events, type(open).__name__]))
"""


def test_only_the_reads_of_a_pause_bypass_the_monitor(tmp_path):
    for name in ("sample", "later", "terminal", "output"):
        (tmp_path / name).write_text(name)
    output = subprocess.check_output([sys.executable, "-c", SCRIPT], cwd=tmp_path, timeout=TIMEOUT)
    texts, events, type_of_open = json.loads(output)
    assert texts == ["sample", "sample"]
    assert type_of_open == "builtin_function_or_method"
    if [STARTED, ""] not in events:
        pytest.skip("the kernel does not report opens")
    assert [event for event in events if event[1]] == [["read", "later"], ["read", "terminal"], ["write", "output"]]


def test_attempt_to_list_a_file_is_no_listing(tmp_path):
    """A missing directory is one, because its later files would be inputs."""
    (tmp_path / "sample").touch()
    stamps = {tmp_path: "sample", tmp_path / "sample": "", tmp_path / "missing": ""}
    opened = OpenedFiles.from_events([OpenEvent("run", LIST, str(path), stamp) for path, stamp in stamps.items()])
    assert opened.listings == {str(tmp_path): ["sample"], str(tmp_path / "missing"): []}
