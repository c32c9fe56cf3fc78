"""`testbed claims`: check published claims against finished runs."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import OtherEngine, ResultsFolder
from testbed.paths import EXPERIMENTS
from testbed.terminal.console import say, say_whole


def claims(
    file: Annotated[Path, typer.Argument(help="A claims file.")] = EXPERIMENTS / "claims.yaml",
    results: ResultsFolder = Path("results"),
    engine: OtherEngine = None,
) -> None:
    """Check published claims against finished runs.

    Writes the verdicts to a Markdown page in the results directory, named after the claims file.
    """
    from testbed.runner.studies.claims import judge_claims

    evaluation = judge_claims(file, results, engine)
    for line in evaluation.verdicts:
        say(line)
    say_whole(str(evaluation.page))
