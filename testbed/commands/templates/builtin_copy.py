"""The texts that `testbed new algorithm --template` writes: a copy of a built-in, its test and an experiment."""

import ast
import io
import re
import tokenize

from testbed.node.algorithm_loader import load_algorithm
from testbed.paths import ALGORITHMS
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import CONTROL

_SIBLING_IMPORT = re.compile(r"^(?P<indent> *)from (?:algorithms)?\.(?P<module>\w+) import ", re.MULTILINE)
_TEST = '''\
"""Tests of {name}.py. `trial` runs an algorithm in-process on a simulated star network."""

from pathlib import Path

import numpy as np

from testbed import load_algorithm
from testbed.engines.sim.trial import trial

COPY = load_algorithm(Path(__file__).with_name("{name}.py"))
ORIGINAL = load_algorithm("{template}")


def test_matches_the_original() -> None:
    """Once you change the algorithm, pass the `COPY.Hyper(...)` that turns your change off."""
    copy = trial(COPY, COPY.Hyper(), workers={workers}, horizon={horizon})
    original = trial(ORIGINAL, workers={workers}, horizon={horizon})
    assert copy.spans
    assert copy.messages == original.messages
    for ours, theirs in zip(copy.snapshots, original.snapshots, strict=True):
        assert ours.time == theirs.time
        np.testing.assert_array_equal(ours.model, theirs.model)
'''
_EXPERIMENT = """\
# Compares {name}.py with {published}. Their curves are identical until you edit it.
network: {{preset: star, workers: {workers}, links: {links}}}
workload: {{data: digits, model: mlp, batch_size: 16, lr: 0.1}}
compute: {{step: 20 ms}}
algorithms:
  - {template}
  - use: ./{name}.py
    display_name: {name} (ours)
seeds: 1..3
horizon: {{time: 20 s, evaluate_every: 0.1 s, target: 90%}}
"""
_LINK = "{bandwidth: 20 Mbit/s, rtt: 100 ms}"
_FAST_LINK = "{bandwidth: 100 Mbit/s, rtt: 5 ms}"
_UNEQUAL_LINKS = f"[\n  {_FAST_LINK}, {_FAST_LINK},\n  {_LINK}, {_LINK}]"
"""For NetMax, whose policy needs fast links to favour."""
_NUM_WORKERS = 4
_MAX_WORKERS = {"pipeline": 2}
"""Algorithms that need fewer workers with the experiment's model, which has two layers."""
_TEST_HORIZON = 12.0
"""Virtual seconds in which every built-in completes a round."""


def read_builtin(module: str) -> str:
    """Return the source of a built-in algorithm or of one of its helper modules."""
    return (ALGORITHMS / f"{module}.py").read_text(encoding="utf-8")


def render_modules(name: str, template: str, class_name: str) -> dict[str, str]:
    """Return the sources of the copy `name` and of the sibling modules that it imports, by module name."""
    old_class = load_algorithm(template).__name__
    new_names = {template: name}
    pending = [template]

    def redirect_import(match: re.Match[str]) -> str:
        module = match["module"]
        if module not in new_names:
            suffix = module.lstrip("_").removeprefix(f"{template}_")
            new_names[module] = f"{name}_{suffix}"  # _netmax_policy becomes mine_policy
            pending.append(module)
        return f"{match['indent']}from {new_names[module]} import "

    sources = {}
    while pending:
        module = pending.pop()
        sources[new_names[module]] = _SIBLING_IMPORT.sub(redirect_import, read_builtin(module))
    for module, new_name in new_names.items():
        if module.startswith("_"):  # a docstring may refer to a helper
            sources = {key: re.sub(rf"(algorithms/)?\b{module}\b", new_name, text) for key, text in sources.items()}
    sources[name] = _rename(_declare_origin(sources[name], old_class, template), old_class, class_name)
    return sources


def _declare_origin(source: str, class_name: str, template: str) -> str:
    """Set `copied_from` below the docstring of the algorithm's class."""
    comment = "the original; keep get_traits true as you edit this copy"
    if template == CONTROL:
        comment = "an unranked control; remove this line once the workers communicate"
        source = _remove_traits(source)
    classes = {node.name: node for node in ast.parse(source).body if isinstance(node, ast.ClassDef)}
    docstring = classes[class_name].body[0]
    assert docstring.end_lineno is not None
    lines = source.split("\n")
    lines.insert(docstring.end_lineno, f'\n    copied_from = "{template}"  # {comment}')
    return "\n".join(lines)


def _remove_traits(source: str) -> str:
    """Remove the control's last method and its imports. None of its traits need hold once the workers communicate."""
    source = source[: source.index("\n    def get_traits(")]
    for text in ("from dataclasses import replace\n", "PLAIN_SGD, ", ", Traits"):
        source = source.replace(text, "")
    return source


def _rename(source: str, old_name: str, new_name: str) -> str:
    """Rename an identifier in the code, but not in comments and strings."""
    lines = io.StringIO(source).readlines()
    for token in reversed(list(tokenize.generate_tokens(io.StringIO(source).readline))):
        if token.type == tokenize.NAME and token.string == old_name:
            row, start = token.start
            line = lines[row - 1]
            lines[row - 1] = line[:start] + new_name + line[start + len(old_name) :]
    return "".join(lines)


def render_test(name: str, template: str) -> str:
    """Return a test that the copy `name` behaves like its template."""
    workers = _MAX_WORKERS.get(template, _NUM_WORKERS)
    return _TEST.format(name=name, template=template, workers=workers, horizon=_TEST_HORIZON)


def render_experiment(name: str, template: str) -> str:
    """Return an experiment that compares the copy `name` with its template."""
    workers = _MAX_WORKERS.get(template, _NUM_WORKERS)
    published = BUILTIN_ALGORITHMS[template].published_name if template in BUILTIN_ALGORITHMS else template
    links = _UNEQUAL_LINKS if template == "netmax" else _LINK
    return _EXPERIMENT.format(name=name, template=template, published=published, workers=workers, links=links)
