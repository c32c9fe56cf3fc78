"""`testbed claims`: check published claims against finished runs."""

from pathlib import Path
from typing import Annotated

import typer

from testbed.commands.options import EngineOption, ResultsDir
from testbed.paths import EXPERIMENTS
from testbed.terminal.console import echo, echo_unwrapped
lazy from testbed.tools.studies.claims import evaluate_claims


def claims(
    file: Annotated[Path, typer.Argument(help="A claims file.")] = EXPERIMENTS / "claims.yaml",
    results: ResultsDir = Path("results"),
    engine: EngineOption = None,
) -> None:
    """Check published claims against finished runs.

    Writes the verdicts to a Markdown page in the results directory, named after the claims file.
    """
    evaluation = evaluate_claims(file, results, engine)
    for line in evaluation.verdicts:
        echo(line)
    echo_unwrapped(str(evaluation.page))
