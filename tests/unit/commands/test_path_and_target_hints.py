"""Tests that errors in sweep paths, program targets and table names suggest a form that works."""

import pytest

from tests.support.cli import run_cli

PROGRAM = """
network:
  sites: {perth: {hosts: [p1]}, quito: {hosts: [q1]}}
  links: [{between: [perth, quito], bandwidth: 30 Mbit/s, rtt: 90 ms}]
programs: [echo loss 1]
horizon: {time: 1 min, target: {loss: 0.5}}
"""


@pytest.mark.parametrize(("path", "code"), [("network.links.bandwidth", 0), ("network.links.0.bandwidth", 2)])
def test_path_through_a_list_changes_every_link_or_suggests_an_index(tmp_path, path, code):
    (tmp_path / "x.yaml").write_text(f"{PROGRAM}matrix: {{{path}: [1 Mbit/s, 2 Mbit/s]}}")
    result = run_cli(tmp_path, "check", "x.yaml")
    assert result.returncode == code
    assert '"network.links[0].bandwidth"' in result.stderr if code else "90 ms  1 Mbit/s" in result.stdout


@pytest.mark.parametrize("metric", ["mae", "l1"])
def test_program_target_must_be_a_reported_score(tmp_path, metric):
    (tmp_path / "x.yaml").write_text(PROGRAM.replace("{loss:", f"{{{metric}:"))
    result = run_cli(tmp_path, "check", "x.yaml")
    assert result.returncode == 2
    assert result.stderr.startswith(f'x.yaml:6: horizon.target: programs cannot report "{metric}"')


def test_measure_step_asks_for_the_label_column(tmp_path):
    result = run_cli(tmp_path, "measure-step", "mlp", "--dataset", "sites/*.csv")
    assert result.returncode == 2 and "'sites/*.csv:COLUMN'" in result.stderr
