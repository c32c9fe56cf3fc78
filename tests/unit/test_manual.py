"""Tests that the examples, commands, keys, columns and links in README.md and docs/ match the code."""

import re
import runpy
from collections.abc import Iterator
from contextlib import chdir
from pathlib import Path
from typing import Any

import pytest
import typer.main
import yaml
from markdown.extensions.toc import slugify

from testbed.api import Node
from testbed.cli import app
from testbed.commands.templates.generate import create_algorithm
from testbed.node.algorithm_info import describe_algorithms
from testbed.record.tables import TABLES
from testbed.runner.loading import read_experiment
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.loader.experiment import Experiment
from testbed.spec.network.topology import load_topology
from testbed.spec.parsing.key_aliases import ALIASES
from testbed.spec.parsing.section import Section
from testbed.spec.sections.profiles import read_profile
from tests.support.manual import PAGES, STUDY_PAGES, Block, iter_blocks, write_files
from tests.support.orphans import ROOT

DEFAULT_SECTIONS = {
    "network": "{preset: star, workers: 4, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}",
    "workload": "{data: digits, model: softmax, batch_size: 16, lr: 0.1}",
    "compute": "{step: 20 ms}",
    "algorithms": "[ssgd, fedavg]",
    "horizon": "{time: 10 min, evaluate_every: 10 s, target: 80%}",
}
"""Defaults for the sections that an example omits."""
GRAPH = """\
graph [
  node [ id 0 label "Boston" Latitude 42.4 Longitude -71.1 ]
  node [ id 1 label "Chicago" Latitude 41.9 Longitude -87.6 ]
  edge [ source 0 target 1 ]
]
"""
BLOCKS = [block for page in PAGES for block in iter_blocks(page)]
COMMANDS: Any = typer.main.get_command(app)


def iter_yaml_examples() -> Iterator[Any]:
    """Yield a test case for each YAML example."""
    for block in BLOCKS:
        if block.language == "yaml":
            lines = block.text.splitlines() if block.directive == "one per line" else [block.text]
            for offset, text in enumerate(lines):
                yield pytest.param(block, text, id=f"{block}+{offset}" if offset else str(block))


@pytest.mark.parametrize(("block", "text"), list(iter_yaml_examples()))
def test_yaml_example_is_valid(block: Block, text: str, tmp_path: Path) -> None:
    write_files(block.page, tmp_path)
    if (tmp_path / "make_data.py").is_file():  # the examples read the files that it writes
        with chdir(tmp_path):
            runpy.run_path("make_data.py")
    for name in re.findall(r"^testbed new algorithm (\w+) --template pytorch", block.page.read_text(), re.MULTILINE):
        create_algorithm(name, tmp_path, uses_torch=True)
    (tmp_path / "Abilene.gml").write_text(GRAPH)
    keys = yaml.safe_load(text)
    file = tmp_path / "example.yaml"
    if "device" in keys:
        file.write_text(text)
        assert read_profile(file).name
        return
    is_sweep = isinstance(keys.get("matrix"), dict)  # in a network file, `matrix` is a path
    if not is_sweep and not keys.keys() & Experiment.model_fields.keys() - {"workers", "name"}:  # also network keys
        file.write_text(text)
        assert load_topology(file).network.workers
        return
    programs_only = "programs" in keys and "algorithms" not in keys
    required = ["network", "horizon"] if programs_only else DEFAULT_SECTIONS
    if "parameters" in keys.get("workload", ()):
        required = ["network", "compute", "algorithms"]
    file.write_text(text + "".join(f"\n{key}: {DEFAULT_SECTIONS[key]}" for key in required if key not in keys))
    assert read_experiment(file).runs


def iter_command_lines() -> Iterator[Any]:
    """Yield a test case for each command in a shell block or inline code."""
    for block in BLOCKS:
        if block.language == "sh":
            for argv in block.commands:
                yield pytest.param(argv, id=f"{block} {' '.join(argv)}"[:70])
    for page in PAGES:
        for span in sorted(set(re.findall(r"`((?:testbed|make) [^`]+)`", page.read_text()))):
            yield pytest.param(span.split(), id=f"{page.name} {span}"[:70])


@pytest.mark.parametrize("argv", list(iter_command_lines()))
def test_documented_command_exists(argv: list[str]) -> None:
    """Check subcommands, options, Make targets and Compose services without running anything."""
    for index, arg in enumerate(argv):
        rest = argv[index + 1 :]
        if arg.rpartition("/")[2] == "testbed" and not rest[0].isupper():
            assert_valid_command(rest)
        elif arg == "make":
            targets = re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
            assert rest[0] in targets
        elif arg == "compose":
            services = yaml.safe_load((ROOT / "docker-compose.yml").read_text())["services"]
            names = [
                token
                for token in rest
                if re.fullmatch(r"[a-z]+", token) and token not in ("up", "down", "build", "docker")
            ]
            assert {token.partition("=")[0] for token in names} <= {*services, "cluster", "tag", "push"}


def assert_valid_command(argv: list[str]) -> None:
    """Assert that `testbed` accepts the subcommand and its options."""
    command, rest = COMMANDS, argv[: argv.index("--")] if "--" in argv else list(argv)
    while getattr(command, "commands", None) and rest and not rest[0].startswith("-"):
        assert rest[0] in command.commands, f"unknown command: {rest[0]}"
        command = command.commands[rest.pop(0)]
    options = {option for parameter in command.params for option in parameter.opts} | {"--help"}
    assert {arg.partition("=")[0] for arg in rest if arg.startswith("--")} <= options


def iter_leaf_commands(command: Any, name: str) -> Iterator[tuple[str, set[str]]]:
    """Yield the name and long options of every leaf command."""
    subcommands = getattr(command, "commands", {})
    for key, subcommand in subcommands.items():
        yield from iter_leaf_commands(subcommand, f"{name} {key}")
    if not subcommands:
        yield name, {option for parameter in command.params for option in parameter.opts if option.startswith("--")}


def extract_code(*pages: str) -> str:
    """Return the code blocks and inline code of the given pages."""
    text = "".join((ROOT / "docs" / page).read_text() for page in pages)
    return "\n".join([*re.findall(r"`([^`\n]+)`", text), *(b.text for b in BLOCKS if b.page.name in pages)])


@pytest.mark.parametrize(("name", "options"), list(iter_leaf_commands(COMMANDS, "testbed")))
def test_every_command_is_documented(name: str, options: set[str]) -> None:
    code = extract_code("commands.md", "results.md", "clusters.md")
    assert re.search(rf"^{re.escape(name)}\b", code, re.MULTILINE)
    assert {option for option in options if option not in code} <= {"--help"}


def iter_sections(base: type[Section] = Section) -> Iterator[type[Section]]:
    """Yield all section classes of experiment and network files."""
    for subclass in base.__subclasses__():
        if subclass.__module__.startswith("testbed.spec"):
            yield subclass
            yield from iter_sections(subclass)


@pytest.mark.parametrize("section", list(dict.fromkeys(iter_sections())), ids=lambda section: section.__name__)
def test_every_key_is_documented(section: type[Section]) -> None:
    pages = ("experiments", "networks", "failures", "data", "custom", "sweeps", "what-if", "energy", "programs")
    pages += ("planning", "mininet", "controllers")
    words = set(re.findall(r"\w+", extract_code(*(f"{page}.md" for page in pages))))
    words |= {field for spelling, field in ALIASES.items() if spelling in words}
    assert not section.model_fields.keys() - words


def test_every_table_and_column_is_documented() -> None:
    text = (ROOT / "docs" / "results.md").read_text()
    rows = {
        row[1]: set(re.findall(r"`(\w+)`", row[2])) for row in re.finditer(r"^\| `(\w+)` \|(.*)$", text, re.MULTILINE)
    }
    assert {table: set(columns) for table, columns in TABLES.items()} == {table: rows.get(table) for table in TABLES}


def test_node_api_is_documented() -> None:
    words = set(re.findall(r"\w+", extract_code("node.md")))
    assert {name for name in {*vars(Node), *Node.__annotations__} if not name.startswith("_")} <= words


def test_algorithms_are_listed_by_family() -> None:
    sections = re.split(r"^##+ (.+)$", (ROOT / "docs" / "algorithms.md").read_text(), flags=re.MULTILINE)
    rows = {
        name: heading.lower()
        for heading, text in zip(sections[1::2], sections[2::2], strict=True)
        for row in re.findall(r"^\| (`[^|]+) \|", text, re.MULTILINE)
        for name in re.findall(r"`(\w+)`", row)
    }
    families = {info.name: info.family for info in describe_algorithms([])}
    assert families == {name: rows.get(name) for name in families}


def test_core_algorithms_are_listed_first() -> None:
    text = (ROOT / "docs" / "algorithms.md").read_text()
    section = text[text.index("## Built-in algorithms") :].partition("\n###")[0]
    listed = re.findall(r"^\* \*\*(.+?)\*\* \(`(\w+)`\)", section, re.MULTILINE)
    assert listed == [(row.published_name, name) for name, row in BUILTIN_ALGORITHMS.items() if row.is_core]


def test_sweep_listing_matches_source() -> None:
    source = (ROOT / "experiments" / "sweep.yaml").read_text()
    assert source[source.index("network:") :] in (ROOT / "docs" / "sweeps.md").read_text()


def list_anchors(page: Path) -> set[str]:
    """Return the heading anchors of a page."""
    return {
        slugify(heading.replace("`", ""), "-") for heading in re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)
    }


def test_readme_links_resolve() -> None:
    """Links in docs/ are checked by the site build."""
    names = ("README.md", "CHANGELOG.md", "CONTRIBUTING.md", "algorithms/README.md", "experiments/README.md")
    for page in (*(ROOT / name for name in names), *STUDY_PAGES):
        for link in re.findall(r"\]\((?!https?:)([^)]+)\)", page.read_text()):
            assert_link_resolves(page.name + link if link.startswith("#") else link, page.parent)


def test_readme_cites_the_references_of_the_core_algorithms() -> None:
    section = (ROOT / "README.md").read_text().split("## Citing\n")[1]
    papers = dict(re.findall(r"^\| (\S+) \| (.+) \|$", section, re.MULTILINE))
    references = {info.name: info.reference for info in describe_algorithms([])}
    for name, row in BUILTIN_ALGORITHMS.items():
        if row.is_core:
            authors, *_, identifier = references[name].split(", ")
            assert papers[row.published_name].startswith(authors)
            assert papers[row.published_name].endswith(identifier)


def test_first_yaml_is_only_the_example_of_the_readme() -> None:
    others = [*ROOT.glob("docs/*.md"), *ROOT.glob("testbed/**/*.py")]
    assert [path.name for path in others if re.search(r"(?<![\w/-])first\.yaml", path.read_text())] == []


def test_links_in_messages_and_comments_resolve() -> None:
    links = set()
    for pattern in ("testbed/**/*.py", "algorithms/*.py", "experiments/**/*.yaml"):
        for path in ROOT.glob(pattern):
            links.update(re.findall(r"(?<!/)docs/[\w-]+\.md(?:#[\w-]+)?", path.read_text()))
    assert "docs/installing.md#gpus" in links
    for link in links:
        assert_link_resolves(link, ROOT)


def assert_link_resolves(link: str, directory: Path) -> None:
    """Assert that the file of a relative link exists, and has the link's heading."""
    file, _, anchor = link.partition("#")
    assert (directory / file).is_file(), link
    assert not anchor or anchor in list_anchors(directory / file), link


def test_headline_figures_match_manual() -> None:
    """Each measurement in the README must appear on the page that it links to."""
    text = (ROOT / "README.md").read_text().split("## Headline figures\n")[1].split("\n## ")[0]
    rows = re.findall(r"^\| \[.+\]\((docs/[\w-]+\.md)[^)]*\) \| (.+) \|$", text, re.MULTILINE)
    assert rows
    for page, answer in rows:
        numbers = re.findall(r"\d+(?:\.\d+)?", answer)
        missing = [
            number
            for number in numbers
            if not re.search(rf"(?<![\d.]){re.escape(number)}(?![\d.]\d)", (ROOT / page).read_text())
        ]
        assert numbers and not missing, answer
