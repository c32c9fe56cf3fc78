"""A run is current only for the one version of a module that it loaded."""

from dataclasses import replace
from itertools import product

import pytest

from testbed.record.provenance.collect import get_data_key, hash_user_files
from testbed.record.provenance.loaded_versions import LAZY_KEY
from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.usercode.loaded_code import start_version_log, stop_version_log
from testbed.usercode.loader import load_function, unload
from testbed.usercode.open_log import OpenedFiles, OpenEvent
from testbed.usercode.open_monitor import READ, get_content_stamp
from tests.support.edited_project import Project

VERSIONS = {"VALUE = 1": 1, "VALUE = 1  # a comment": 1, "VALUE = 2": 2}


@pytest.mark.parametrize("role", ["model", "data"])
def test_run_is_current_only_if_all_its_imports_match(tmp_path, role):
    (tmp_path / "entry.py").write_text("from helper import VALUE\ndef get(): return VALUE")
    helper = tmp_path / "helper.py"
    name = f"{tmp_path}/entry.py:get"
    run = read_experiment(Project(tmp_path).file).runs[0]
    run = replace(run, workload=replace(run.workload, **{role: name}))
    for index, texts in enumerate(product(VERSIONS, repeat=2)):
        helper.write_text("VALUE = 1")
        run_dir = RunDir(tmp_path / "results" / str(index))
        run_dir.begin(run, {"data": "content", LAZY_KEY: True})
        unload()
        start_version_log(run_dir.path)
        for text in texts:
            helper.write_text(text)
            assert load_function(name)() == VERSIONS[text]
            unload()
        stop_version_log(run_dir.path)
        helper.write_text("VALUE = 1")
        run_dir.finish()
        current = {**hash_user_files(run), get_data_key(name): "content"}
        edits = run_dir.find_edits(run, run_dir.read_provenance(run), current)
        assert bool(edits) == ("VALUE = 2" in texts)


def test_input_that_was_read_in_two_states_matches_neither():
    stamp = get_content_stamp(__file__)
    events = [OpenEvent("", READ, __file__, stamp), OpenEvent("", READ, __file__, "other")]
    assert OpenedFiles.from_events(events).inputs[__file__] not in (stamp, "other")
