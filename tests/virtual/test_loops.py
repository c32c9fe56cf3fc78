"""The template and the examples of PyTorch loops give the weights of plain loops, on both engines."""

import shutil

import pytest
import torch

import testbed as tb
from tests.support.cli import call_without_report
from tests.support.loop_project import CLIP, EXAMPLES, LOCAL_STEPS, TEMPLATE, PlainLoops, make_sections, write_project

LABELS = ("loop", "moon", "fedbn", "desloc")


@pytest.mark.parametrize(
    "emulated",
    [pytest.param(["desloc"], marks=pytest.mark.slow), pytest.param(LABELS, marks=pytest.mark.exhaustive)],
    ids=["one", "all"],
)
@pytest.mark.usefixtures("kernel")
def test_weights_and_statistics_equal_plain_loops(tmp_path, emulated):
    plain = PlainLoops(write_project(tmp_path))
    expected = {"loop": plain.moon(mu=0), "moon": plain.moon(), "fedbn": plain.fedbn(), "desloc": plain.desloc(2, 5)}
    assert not torch.allclose(expected["loop"]["1.weight"], expected["moon"]["1.weight"], atol=1e-3)

    entries = {label: {"use": str(EXAMPLES / f"{label}.py"), "local_steps": LOCAL_STEPS} for label in LABELS}
    entries["loop"]["use"] = str(shutil.copy(TEMPLATE, tmp_path))
    entries["desloc"] |= {"first_moment_steps": 2, "second_moment_steps": 5}

    def train(engine, labels):
        algorithms, workload = [entries[label] for label in labels], {"optimizer": "adamw", "clip": CLIP}
        sections = make_sections(tmp_path, algorithms, workload, name=engine, engine=engine)
        results = call_without_report(tb.run, sections, results=tmp_path / "results", jobs=1, progress=False)
        return {label: dict(results.state_dict(label, seed=1)) for label in labels}

    simulated = train("sim", LABELS)
    torch.testing.assert_close(simulated, expected, rtol=0, atol=1e-5, check_dtype=False)
    for label, state in train("virtual", emulated).items():
        torch.testing.assert_close(state, simulated[label], rtol=0, atol=0)
