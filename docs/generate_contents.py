"""Generate the site's navigation and the README's table of pages from the table of contents in index.md."""

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
HEADING = re.compile(r"(?P<level>##+) (?P<title>.+)")
ENTRY = re.compile(r"^\* \[(?P<title>.+?)\]\((?P<page>[\w-]+\.md)\)", re.MULTILINE)
SECTION = re.compile(r"^### (.+)$", re.MULTILINE)
NAVIGATION = re.compile(r"^(nav:.*\n)(?: .*\n)*", re.MULTILINE)
README_TABLE = re.compile(r"(<!-- contents:.*\n)(?:.*\n)*?(?=<!-- end -->)")


def format_navigation(index: str) -> str:
    """Format the items of `nav`, with a section for each heading."""
    lines = ["  - Overview: index.md"]
    indent = ""
    for line in index.splitlines():
        if heading := HEADING.match(line):
            indent = "  " * (len(heading["level"]) - 1)
            lines.append(f"{indent}- {heading['title']}:")
        elif entry := ENTRY.match(line):
            lines.append(f'{indent}  - "{entry["title"]}": {entry["page"]}')
    return "\n".join(lines)


def format_table(index: str) -> str:
    """Format a Markdown table with a row for each part of the manual. A part with sections links to those instead."""
    rows = ["| Part | Pages |", "| --- | --- |"]
    for part in index.split("\n## ")[1:]:
        name = part.splitlines()[0]
        links = [f"[{title}](docs/{page})" for title, page in ENTRY.findall(part)]
        if sections := SECTION.findall(part):
            links = [f"[{title}](docs/index.md#{title.lower().replace(' ', '-')})" for title in sections]
        rows.append(f"| {name} | {' · '.join(links)} |")
    return "\n".join(rows)


def generate() -> dict[Path, str]:
    """Return the text of each file that repeats the table of contents."""
    index = (ROOT / "docs" / "index.md").read_text(encoding="utf-8")
    config = ROOT / "mkdocs.yml"
    readme = ROOT / "README.md"
    return {
        config: NAVIGATION.sub(rf"\1{format_navigation(index)}\n", config.read_text(encoding="utf-8")),
        readme: README_TABLE.sub(rf"\1\n{format_table(index)}\n\n", readme.read_text(encoding="utf-8")),
    }


if __name__ == "__main__":
    for path, text in generate().items():
        path.write_text(text, encoding="utf-8")
