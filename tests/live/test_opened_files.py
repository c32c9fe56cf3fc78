"""Runs on the host's kernel record the files that they open."""

from testbed.engines.live.engine import LiveEngine
from tests.support.opened_files import EXPERIMENT, READERS, find_readers, plan, write_algorithm_project


def test_an_edit_repeats_the_run_that_read_the_file(tmp_path):
    write_algorithm_project(tmp_path)
    experiment = EXPERIMENT.replace("10 ms", "0 ms").replace("time: 1 s", "time: 2 s").replace("seeds: 1..2", "")
    (tmp_path / "x.yaml").write_text(experiment)
    assert LiveEngine(lambda _: None, keep_going=True).run(plan(tmp_path, "live")) == 0
    assert find_readers(tmp_path, "live") == {name: seeds & {1} for name, seeds in READERS.items()}
