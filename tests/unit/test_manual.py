"""What README.md and docs/ say is what there is: examples, commands, keys, columns and links."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import typer.main
from markdown.extensions.toc import slugify
from ruamel.yaml import YAML

from testbed.api import Node
from testbed.cli import app
from testbed.node.algorithm_info import describe_algorithms
from testbed.record.tables import TABLES
from testbed.runner.loading import read_experiment
from testbed.spec.experiment import Experiment
from testbed.spec.network.topology import load_topology
from testbed.spec.parsing.section import Section
from testbed.spec.sections.profiles import read_profile
from tests.support.manual import PAGES, Block, blocks, write_files
from tests.support.orphans import ROOT

REST = {
    "network": "{preset: star, workers: 4, links: {rate: 10 Mbit/s, rtt: 40 ms}}",
    "workload": "{data: digits, model: softmax, batch: 16, lr: 0.1}",
    "compute": "{step: 20 ms}",
    "algorithms": "[ssgd, fedavg]",
    "horizon": "{time: 10 min, evaluate_every: 10 s, target: 80%}",
}
"""Sections of an experiment that an example about another one leaves out."""
GRAPH = """\
graph [
  node [ id 0 label "Boston" Latitude 42.4 Longitude -71.1 ]
  node [ id 1 label "Chicago" Latitude 41.9 Longitude -87.6 ]
  edge [ source 0 target 1 ]
]
"""
BLOCKS = [block for page in PAGES for block in blocks(page)]
COMMANDS: Any = typer.main.get_command(app)


def examples() -> Iterator[Any]:
    """Each example in YAML, with its place."""
    for block in BLOCKS:
        if block.language == "yaml":
            lines = block.text.splitlines() if block.remark == "one per line" else [block.text]
            for number, text in enumerate(lines):
                yield pytest.param(block, text, id=f"{block}+{number}" if number else str(block))


@pytest.mark.parametrize(("block", "text"), list(examples()))
def test_an_example_is_right(block: Block, text: str, tmp_path: Path) -> None:
    write_files(block.page, tmp_path)
    (tmp_path / "Abilene.gml").write_text(GRAPH)
    keys = YAML(typ="safe").load(text)
    file = tmp_path / "example.yaml"
    if "device" in keys:
        file.write_text(text)
        assert read_profile(file).name
        return
    swept = isinstance(keys.get("matrix"), dict)  # that of a network is a file
    if not swept and not keys.keys() & Experiment.model_fields.keys() - {"workers", "name"}:  # networks have these two
        file.write_text(text)
        assert load_topology(file).network.workers
        return
    alone = "programs" in keys and "algorithms" not in keys
    needed = ["network", "horizon"] if alone else REST
    file.write_text(text + "".join(f"\n{key}: {REST[key]}" for key in needed if key not in keys))
    assert read_experiment(file).runs


def command_lines() -> Iterator[Any]:
    """Each command in a shell's block or in the text, with its place."""
    for block in BLOCKS:
        if block.language == "sh":
            for words in block.commands:
                yield pytest.param(words, id=f"{block} {' '.join(words)}"[:70])
    for page in PAGES:
        for span in sorted(set(re.findall(r"`((?:testbed|make) [^`]+)`", page.read_text()))):
            yield pytest.param(span.split(), id=f"{page.name} {span}"[:70])


@pytest.mark.parametrize("words", list(command_lines()))
def test_a_command_exists(words: list[str]) -> None:
    """Whether it runs or not: its subcommands and options, the target of make, the service of Docker."""
    for place, word in enumerate(words):
        rest = words[place + 1 :]
        if word.rpartition("/")[2] == "testbed" and not rest[0].isupper():
            known_command(rest)
        elif word == "make":
            targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
            assert rest[0] in targets
        elif word == "compose":
            services = YAML(typ="safe").load(ROOT / "docker-compose.yml")["services"]
            named = [
                one for one in rest if re.fullmatch(r"[a-z]+", one) and one not in ("up", "down", "build", "docker")
            ]
            assert {one.partition("=")[0] for one in named} <= {*services, "cluster", "tag", "push"}


def known_command(words: list[str]) -> None:
    """Fail unless `testbed` has this command with these options."""
    command, rest = COMMANDS, words[: words.index("--")] if "--" in words else list(words)
    while getattr(command, "commands", None) and rest and not rest[0].startswith("-"):
        assert rest[0] in command.commands, f"there is no such command: {rest[0]}"
        command = command.commands[rest.pop(0)]
    options = {option for parameter in command.params for option in parameter.opts} | {"--help"}
    assert {word.partition("=")[0] for word in rest if word.startswith("--")} <= options


def leaves(command: Any, name: str) -> Iterator[tuple[str, set[str]]]:
    """Every command with its options."""
    inner = getattr(command, "commands", {})
    for word, one in inner.items():
        yield from leaves(one, f"{name} {word}")
    if not inner:
        yield name, {option for parameter in command.params for option in parameter.opts if option.startswith("--")}


def code_of(*pages: str) -> str:
    """All code on these pages, in blocks and in the text."""
    text = "".join((ROOT / "docs" / page).read_text() for page in pages)
    return "\n".join([*re.findall(r"`([^`\n]+)`", text), *(b.text for b in BLOCKS if b.page.name in pages)])


@pytest.mark.parametrize(("name", "options"), list(leaves(COMMANDS, "testbed")))
def test_every_command_is_described(name: str, options: set[str]) -> None:
    code = code_of("commands.md", "results.md", "clusters.md")
    assert re.search(rf"^{re.escape(name)}\b", code, re.MULTILINE)
    assert {option for option in options if option not in code} <= {"--help"}


def sections(kind: type[Section] = Section) -> Iterator[type[Section]]:
    """Every kind of section that a file may have."""
    for inner in kind.__subclasses__():
        if inner.__module__.startswith("testbed.spec") and inner.__module__ != "testbed.spec.claim":
            yield inner
            yield from sections(inner)


@pytest.mark.parametrize("section", list(dict.fromkeys(sections())), ids=lambda section: section.__name__)
def test_every_key_is_described(section: type[Section]) -> None:
    words = set(
        re.findall(r"\w+", code_of("experiments.md", "networks.md", "data.md", "sweeps.md", "energy.md", "programs.md"))
    )
    assert not section.model_fields.keys() - words


def test_every_table_and_column_is_described() -> None:
    text = (ROOT / "docs" / "results.md").read_text()
    rows = {
        row[1]: set(re.findall(r"`(\w+)`", row[2])) for row in re.finditer(r"^\| `(\w+)` \|(.*)$", text, re.MULTILINE)
    }
    assert {table: set(columns) for table, columns in TABLES.items()} == {table: rows.get(table) for table in TABLES}


def test_every_call_of_a_node_is_described() -> None:
    words = set(re.findall(r"\w+", code_of("algorithms.md")))
    assert {name for name in {*vars(Node), *Node.__annotations__} if not name.startswith("_")} <= words


def test_every_algorithm_is_in_the_table_of_its_family() -> None:
    sections = re.split(r"^##+ (.+)$", (ROOT / "docs" / "algorithms.md").read_text(), flags=re.MULTILINE)
    rows = {
        name: head.lower()
        for head, text in zip(sections[1::2], sections[2::2], strict=True)
        for row in re.findall(r"^\| (`[^|]+) \|", text, re.MULTILINE)
        for name in re.findall(r"`(\w+)`", row)
    }
    found = {one.name: one.family for one in describe_algorithms([])}
    assert found == {name: rows.get(name) for name in found}


def test_the_algorithm_shown_whole_is_the_one_that_runs() -> None:
    """But for its docstring, and what the list of algorithms says of it."""
    (shown,) = (block.text.splitlines() for block in BLOCKS if "class SSGD(" in block.text)
    own = (ROOT / "algorithms" / "ssgd.py").read_text()
    lines = own[own.index("class SSGD(") :].splitlines()
    left_out = [line for line in lines if line not in shown]
    assert [line for line in lines if line in shown and line] == [line for line in shown if line]
    assert all(line.lstrip().startswith(('"""', "reference", "family", "status")) for line in left_out)


def test_the_sweep_shown_is_the_one_that_runs() -> None:
    own = (ROOT / "experiments" / "sweep.yaml").read_text()
    assert own[own.index("network:") :] in (ROOT / "docs" / "sweeps.md").read_text()


def anchors(page: Path) -> set[str]:
    """What a link can point to on a page."""
    return {slugify(head.replace("`", ""), "-") for head in re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)}


def test_links_of_the_readme_lead_somewhere() -> None:
    """Those in docs/ are checked where the site is built."""
    for page in (ROOT / "README.md", ROOT / "CONTRIBUTING.md"):
        for link in re.findall(r"\]\((?!https?:)([^)]+)\)", page.read_text()):
            file, _, anchor = link.partition("#")
            assert (ROOT / file).is_file(), link
            assert not anchor or anchor in anchors(ROOT / file), link


def test_headline_figures_are_those_of_the_manual() -> None:
    """The README repeats a few measured numbers; each stands on the page that it links to."""
    text = (ROOT / "README.md").read_text().split("## Headline figures\n")[1].split("\n## ")[0]
    points = text.split("\n* ")[1:]
    assert points
    for point in points:
        (page,) = set(re.findall(r"\((docs/[\w-]+\.md)", point))
        numbers = re.findall(r"\d+(?:\.\d+)?", re.sub(r"\([^)]*\)", "", point))
        missing = [
            number
            for number in numbers
            if not re.search(rf"(?<![\d.]){re.escape(number)}(?![\d.]\d)", (ROOT / page).read_text())
        ]
        assert numbers and not missing, point
