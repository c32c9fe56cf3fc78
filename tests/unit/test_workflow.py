"""Tests of the GitHub Actions workflow."""

import re
from pathlib import Path

import yaml

from testbed.engines.virtual.kernel import build, recipe, sources

ROOT = Path(__file__).parents[2]
WORKFLOW = yaml.safe_load((ROOT / ".github/workflows/test.yml").read_text())
JOB = WORKFLOW["jobs"]["test"]


def find_step(action: str) -> dict:
    (step,) = (step for step in JOB["steps"] if step.get("uses", "").startswith(f"{action}@"))
    return step


def test_runs_the_test_command_of_the_readme_and_then_saves_the_kernel() -> None:
    (command,) = re.findall(r"^(\S.*?) +# run the tests", (ROOT / "README.md").read_text(), re.MULTILINE)
    (tests,) = (step for step in JOB["steps"] if step.get("run") == command)
    restore, save = find_step("actions/cache/restore"), find_step("actions/cache/save")
    assert JOB["steps"].index(restore) < JOB["steps"].index(tests) < JOB["steps"].index(save)
    assert "!cancelled()" in save["if"] and tests["timeout-minutes"] < JOB["timeout-minutes"]
    assert save["with"]["path"] == restore["with"]["path"]


def test_runs_all_tests_every_week() -> None:
    (schedule,) = WORKFLOW[True]["schedule"]  # YAML 1.1 reads the key "on" as a Boolean
    _, _, day, month, weekday = schedule["cron"].split()
    assert day == month == "*" and weekday.isdigit()
    (step,) = (step for step in JOB["steps"] if step.get("run", "").endswith(" test-all"))
    assert step["if"] == "github.event_name == 'schedule'"
    assert step["timeout-minutes"] < JOB["timeout-minutes"]


def test_cache_key_covers_the_recipe() -> None:
    key = find_step("actions/cache/restore")["with"]["key"]
    files = {ROOT / name for name in re.findall(r"'([^']+)'", key)}
    assert all(file.is_file() for file in files)  # hashFiles ignores missing files
    assert set(recipe.Recipe.__annotations__) == {"source", "fragment", "patch", "tools"}
    assert {Path(sources.__file__), recipe.FRAGMENT, recipe.PATCH, recipe.IOMEM_PATCH, Path(build.__file__)} <= files
    (tools,) = (step["run"] for step in JOB["steps"] if step.get("id") == "tools")
    assert "steps.tools.outputs.digest" in key and "gcc --version" in tools and "ld --version" in tools
