"""`testbed claims`: claims of papers about algorithms, checked against finished runs."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import OtherEngine, ResultsFolder
from testbed.paths import EXPERIMENTS
from testbed.terminal.console import say, say_whole


def claims(
    file: Annotated[Path, typer.Argument(help="A file of claims.")] = EXPERIMENTS / "claims.yaml",
    results: ResultsFolder = Path("results"),
    engine: OtherEngine = None,
) -> None:
    """Check what papers claim against finished runs.

    The page with the verdicts lies beside the results, and is named like the file.
    """
    from testbed.runner.studies.claims import judge_claims

    judged = judge_claims(file, results, engine)
    for line in judged.verdicts:
        say(line)
    say_whole(str(judged.page))
