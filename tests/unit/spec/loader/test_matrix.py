"""Tests for matrix expansion."""

import pytest

from testbed.spec.loader.matrix import expand_matrix
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.yaml_loader import parse_yaml

FILE = """
network: {preset: star, links: {bandwidth: 1 Mbit/s, delay: 1 ms}}
compute: {step: 10 ms}
matrix:
  network.links.bandwidth: [5 Mbit/s, 50 Mbit/s]
  compute.slowdown:
    equal: 1
    mixed: [1, 2]
"""


def test_expands_cartesian_product() -> None:
    result = expand_matrix(parse_yaml(FILE, "x.yaml"))
    assert [cell.name for cell in result] == [
        "bandwidth=5-Mbit-s,slowdown=equal", "bandwidth=5-Mbit-s,slowdown=mixed",
        "bandwidth=50-Mbit-s,slowdown=equal", "bandwidth=50-Mbit-s,slowdown=mixed",
    ]  # fmt: skip
    assert result[1].values == {"bandwidth": "5 Mbit/s", "slowdown": "mixed"}
    assert result[1].document.value == {
        "network": {"preset": "star", "links": {"bandwidth": "5 Mbit/s", "delay": "1 ms"}},
        "compute": {"step": "10 ms", "slowdown": [1, 2]},
    }
    assert result[2].document.value["network"]["links"]["bandwidth"] == "50 Mbit/s"


def test_overrides_keep_matrix_line_numbers() -> None:
    mixed = expand_matrix(parse_yaml(FILE, "x.yaml"))[1].document
    assert mixed.line(("compute", "slowdown", 1)) == 8
    assert mixed.line(("network", "links", "bandwidth")) == 5
    assert mixed.line(("network", "links", "delay")) == 2


def test_no_matrix_gives_single_cell() -> None:
    document = parse_yaml("a: 1", "x.yaml")
    assert [(cell.name, cell.document) for cell in expand_matrix(document)] == [("", document)]


def test_path_can_index_list() -> None:
    (first, second) = expand_matrix(parse_yaml("a: [{b: 1}, {b: 2}]\nmatrix: {'a[1].b': [3, 4]}", "x.yaml"))
    assert first.document.value == {"a": [{"b": 1}, {"b": 3}]}
    assert second.document.value == {"a": [{"b": 1}, {"b": 4}]}


def test_named_axis_sets_multiple_fields() -> None:
    text = """
a: {b: 1, c: 2}
matrix:
  size:
    small: {a.b: 3, a.c: 4}
    large:
      a: {c: [6, 7]}
      a.b: 5
"""
    (small, large) = expand_matrix(parse_yaml(text, "x.yaml"))
    assert (small.name, large.name) == ("size=small", "size=large")
    assert small.document.value == {"a": {"b": 3, "c": 4}}
    assert large.document.value == {"a": {"b": 5, "c": [6, 7]}}
    assert large.document.line(("a", "b")) == 8


@pytest.mark.parametrize(
    ("matrix", "expected"),
    [
        ("[1, 2]", "matrix: expected a mapping such as {workload.lr: [0.05, 0.1]}, got a list."),
        ("{a.b: 3}", 'matrix["a.b"]: expected a list of values such as [1, 2], got 3.'),
        ("{a.b: [[1, 2]]}", 'matrix["a.b"][0]: a list requires a label, e.g. "{mixed: [1, 1, 2, 4]}".'),
        ("{a..b: [1]}", 'matrix["a..b"]: invalid field path; use e.g. "network.links[0].bandwidth".'),
        (
            "{word.bandwidth: [1]}",
            'matrix["word.bandwidth"]: cannot set bandwidth because word is "aws10"; '
            "define the field in the file or correct the path.",
        ),
        (
            "{'a[3].b': [1]}",
            'matrix["a[3].b"]: cannot set [3] because a is a list of length 1; '
            "define the field in the file or correct the path.",
        ),
        (
            "{size: {small: {a..b: 1}}}",
            'matrix.size.small["a..b"]: invalid field path; use e.g. "network.links[0].bandwidth".',
        ),
        (
            "{size: {small: {word.bandwidth: 1}}}",
            'matrix.size: cannot set bandwidth because word is "aws10"; '
            "define the field in the file or correct the path.",
        ),
        (
            "{engine: [sim, live]}",
            "matrix.engine: cannot be swept: all cells run on the same engine; select it with --engine.",
        ),
        (
            "{how: {fast: {engine: sim, a.b: 1}}}",
            "matrix.how.fast.engine: cannot be swept: all cells run on the same engine; select it with --engine.",
        ),
        ("{a: [1/2, 1 2]}", "matrix: several values map to the same directory name; give them distinct labels."),
        (f"{{a: {list(range(11))}, b: {list(range(100))}}}", "expands to 1,100 experiments; the maximum is 1,000."),
    ],
)
def test_rejects_invalid_matrix(matrix: str, expected: str) -> None:
    with pytest.raises(SpecError) as excinfo:
        expand_matrix(parse_yaml(f"a: [{{b: 1}}]\nword: aws10\nmatrix: {matrix}", "x.yaml"))
    assert str(excinfo.value).startswith("x.yaml:3: ")
    assert expected in str(excinfo.value)


def test_value_of_named_axis_may_set_only_whole_sections() -> None:
    text = "a: {b: 1}\nc: 1\nmatrix: {variant: {nested: {a.b: 2}, whole: {a: {d: 3}, c: 4}}}"
    cells = expand_matrix(parse_yaml(text, "x.yaml"))
    assert [cell.document.value for cell in cells] == [{"a": {"b": 2}, "c": 1}, {"a": {"d": 3}, "c": 4}]


def test_named_axis_may_have_the_name_of_the_section_that_it_sets() -> None:
    (cell,) = expand_matrix(parse_yaml("a: {b: 1}\nc: 1\nmatrix: {a: {only: {a: {d: 3}, c: 4}}}", "x.yaml"))
    assert cell.document.value == {"a": {"d": 3}, "c": 4}
