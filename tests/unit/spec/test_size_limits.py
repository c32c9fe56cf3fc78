"""Small inputs that would expand beyond the documented limits."""

import json

import pytest

from testbed.scripting.experiment import parse_experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.spec_yaml import _LISTS_HEADER, read_spec_yaml, write_spec_yaml
from tests.support.result_factory import make_run_spec

EXPERIMENT = {
    "name": "x",
    "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "20 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1},
    "compute": {"step": "10 ms"},
    "algorithms": ["fedavg"],
    "horizon": {"time": "1 s", "evaluate_every": "1 s", "target": "50%"},
    "engine": "sim",
}


@pytest.mark.parametrize(
    "column",
    [
        [[10**6, [1] * 400]],
        [[10**6, 1]] * 400,
        [[10**6, "w" * 4000 + "1"]],
        {str(field): [[10**5, 1]] for field in range(400)},
        [[10**6, [1] * 400], [-(10**6), [1] * 400]],
    ],
)
def test_stored_lists(column):
    text = write_spec_yaml(make_run_spec("fedavg", 1, "x"))
    with pytest.raises(SpecError, match="items"):
        read_spec_yaml(f"{text}{_LISTS_HEADER}compute.slowdown: {json.dumps(column)}\n")


@pytest.mark.parametrize(
    ("sections", "total"),
    [
        ({"tune": {"trials": 16, "seeds": "1001..9000"}}, 16 * 8000 + 3 + 1),
        (
            {"tune": {"lr": [1, 2, 3, 4, 5], "seeds": "1001..9000"}, "matrix": {"workload.batch_size": [1, 2, 4]}},
            3 * (5 * 8000 + 1),
        ),
    ],
)
def test_trials_count_as_runs(sections, total):
    with pytest.raises(SpecError, match=f"{total:,} runs; the maximum is 100,000"):
        parse_experiment(EXPERIMENT | sections)


@pytest.mark.slow
def test_workers_of_a_mininet_topology(tmp_path):
    (tmp_path / "topo.py").write_text(
        "from mininet.topo import Topo\n"
        "class Star(Topo):\n"
        "    def build(self):\n"
        "        switch = self.addSwitch('s1')\n"
        "        for i in range(10_002):\n"  # one is the server
        "            self.addLink(self.addHost(f'h{i}'), switch, bw=10)\n"
    )
    with pytest.raises(SpecError, match="10,001 workers; the maximum is 10,000"):
        parse_experiment(EXPERIMENT | {"network": f"{tmp_path}/topo.py:Star"})
