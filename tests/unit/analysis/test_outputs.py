"""Tests of the reuse of a report's parts, and of writing them in several processes."""

import logging
import os
import signal
import sys
import time
from functools import partial

import pytest

from testbed.analysis import outputs as module
from testbed.analysis.outputs import Outputs

needs_fork = pytest.mark.skipif(sys.platform != "linux", reason="other systems use one process")


@pytest.fixture(autouse=True)
def _have_two_cores(monkeypatch):
    monkeypatch.setattr(module, "count_cpus", lambda: 2)
    monkeypatch.setattr(module, "estimate_free_memory", lambda: 10**12)


def write_pid(path):
    path.write_text(str(os.getpid()))
    return [path]


@pytest.mark.parametrize("changed", ["a.pdf", "a.txt"])
def test_part_is_written_again_only_if_a_file_or_its_caption_has_changed(tmp_path, changed):
    calls = []

    def draw():
        calls.append(write_pid(tmp_path / "a.txt"))
        return write_pid(tmp_path / "a.pdf")

    outputs = Outputs(tmp_path)
    for count, change in enumerate([lambda _: None, os.remove, lambda path: path.write_text("edited by hand")], 1):
        change(tmp_path / changed)
        for _ in range(2):
            assert outputs.write("a", draw) == [tmp_path / "a.pdf"]
            assert len(calls) == count


@needs_fork
def test_other_processes_write_ahead(tmp_path):
    writers = {name: partial(write_pid, tmp_path / name) for name in "abcd"}
    outputs = Outputs(tmp_path)
    outputs.write_ahead(writers)
    for name, writer in writers.items():
        (path,) = outputs.write(name, writer)
        assert path.name == name
        assert int(path.read_text()) != os.getpid()


def test_no_process_starts_without_memory_for_it(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "estimate_free_memory", lambda: 10**6)
    Outputs(tmp_path).write_ahead({name: partial(write_pid, tmp_path / name) for name in "ab"})
    assert not list(tmp_path.iterdir())


@needs_fork
def test_this_process_repeats_parts_that_fail_or_warn(tmp_path, caplog):
    def warn():
        logging.getLogger("testbed.analysis").warning("no such font")
        return write_pid(tmp_path / "warned")

    writers = {"failing": lambda: [1 / 0], "warning": warn}
    outputs = Outputs(tmp_path)
    outputs.write_ahead(writers)
    outputs.write("warning", warn)
    assert caplog.messages == ["no such font"]
    assert not outputs.has_failed
    with pytest.raises(ZeroDivisionError):
        outputs.write("failing", writers["failing"])
    assert outputs.has_failed


@needs_fork
def test_part_of_a_dead_process_is_left_to_this_one(tmp_path, monkeypatch):
    monkeypatch.setattr(module, "TIMEOUT", 0.2)
    outputs = Outputs(tmp_path)
    outputs.write_ahead(dict.fromkeys("ab", partial(os._exit, 1)))
    assert outputs.write("a", partial(write_pid, tmp_path / "a")) == [tmp_path / "a"]


@needs_fork
@pytest.mark.timeout(30)
def test_process_that_is_still_starting_is_ended_too(tmp_path, monkeypatch):
    start = module._start_process
    monkeypatch.setattr(module, "_start_process", lambda writers: (time.sleep(0.5), start(writers)))
    monkeypatch.setattr(module, "TIMEOUT", 0.1)
    handler = signal.signal(signal.SIGTERM, lambda *_: None)
    try:
        outputs = Outputs(tmp_path)
        outputs.write_ahead({name: partial(write_pid, tmp_path / name) for name in "ab"})
    finally:
        signal.signal(signal.SIGTERM, handler)
    assert not outputs.parts
