"""The template and the examples of PyTorch loops give the weights of plain loops, on both engines."""

import shutil

import pytest
import torch

import testbed as tb
from tests.support.cli import call_without_report
from tests.support.loop_project import CLIP, EXAMPLES, LOCAL_STEPS, TEMPLATE, PlainLoops, make_sections, write_project

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("kernel")]


def test_weights_and_statistics_equal_plain_loops(tmp_path):
    plain = PlainLoops(write_project(tmp_path))
    expected = {"loop": plain.moon(mu=0), "moon": plain.moon(), "fedbn": plain.fedbn(), "desloc": plain.desloc(2, 5)}
    assert not torch.allclose(expected["loop"]["1.weight"], expected["moon"]["1.weight"], atol=1e-3)

    files = [shutil.copy(TEMPLATE, tmp_path), *(EXAMPLES / f"{name}.py" for name in ("moon", "fedbn", "desloc"))]
    entries = [{"use": str(file), "local_steps": LOCAL_STEPS} for file in files]
    entries[-1] |= {"first_moment_steps": 2, "second_moment_steps": 5}
    states = {}
    for engine in ("sim", "virtual"):
        sections = make_sections(tmp_path, entries, {"optimizer": "adamw", "clip": CLIP}, name=engine, engine=engine)
        results = call_without_report(tb.run, sections, results=tmp_path / "results", jobs=2, progress=False)
        states[engine] = {label: results.state_dict(label, seed=1) for label in expected}

    for label, state in expected.items():
        torch.testing.assert_close(states["virtual"][label], states["sim"][label], rtol=0, atol=0)
        torch.testing.assert_close(dict(states["sim"][label]), dict(state), rtol=0, atol=1e-5, check_dtype=False)
