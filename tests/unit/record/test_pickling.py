"""Results load from a pickle that lacks the fields that were added later."""

import copyreg
import io
import pickle
from dataclasses import MISSING, fields, is_dataclass

import testbed as tb
from testbed.analysis.comparison import Comparison
from testbed.runner.reporting.stored_runs import compare_directory
from tests.support.result_factory import write_demo_results


class EarlierPickler(pickle.Pickler):
    """Pickler that omits every field that has the value of its default factory."""

    def reducer_override(self, value):
        kind = type(value)
        if kind is Comparison:
            added = ["guard"]
        elif kind is tb.Results:
            added = ["_recorded"]
        elif is_dataclass(kind) and kind.__module__.startswith(
            ("testbed.analysis", "testbed.record", "testbed.runner")
        ):
            optional = [item for item in fields(kind) if item.default_factory is not MISSING]
            added = [item.name for item in optional if getattr(value, item.name) == item.default_factory()]
        else:
            return NotImplemented
        return copyreg.__newobj__, (kind,), {name: item for name, item in vars(value).items() if name not in added}


def test_missing_fields_get_their_defaults(tmp_path):
    write_demo_results(tmp_path)
    results = tb.Results(compare_directory(tmp_path / "demo"))
    file = io.BytesIO()
    EarlierPickler(file).dump(results)
    assert b"axis_links" not in file.getvalue()
    loaded = pickle.loads(file.getvalue())
    assert (str(loaded), loaded.answer) == (str(results), results.answer)
    assert loaded.summary.equals(results.summary) and loaded.runs.equals(results.runs)
    assert loaded.with_target("70%").answer == results.with_target("70%").answer
