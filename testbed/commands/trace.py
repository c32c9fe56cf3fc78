"""`testbed trace`: one run as a timeline for a trace viewer."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from testbed.commands.options import Engine, OtherEngine, ResultsFolder, refuse_engine
from testbed.errors import UserError
from testbed.terminal.console import say, say_whole

if TYPE_CHECKING:
    from testbed.record.run_dir import RunFolder


def trace(
    source: Annotated[
        Path,
        typer.Argument(metavar="FILE|FOLDER", help="An experiment file, or its folder of results.", show_default=False),
    ],
    algorithm: Annotated[str | None, typer.Option(help="Which algorithm's run; default: the first.")] = None,
    seed: Annotated[int | None, typer.Option(help="Which seed's run; default: the first that is done.")] = None,
    output: Annotated[Path, typer.Option("--out", help="The file to write.")] = Path("trace.json"),
    engine: OtherEngine = None,
    results: ResultsFolder = Path("results"),
) -> None:
    """Write one run as a timeline for a trace viewer.

    It shows when each node computed, sent and waited, every message, and every link.
    """
    from testbed.analysis.trace.timeline import write_trace

    if os.path.isdir(output) or not os.path.isdir(output.parent):  # unlike those of Path, they accept any name
        raise UserError(f"{output} cannot be written; name a file in an existing folder, like --out trace.json")
    try:
        if output.exists() and not (output.is_file() and output.open("rb").read(18) == b'{"displayTimeUnit"'):
            raise UserError(f"{output} exists and is not a timeline; name another file with --out")
        folder = _choose(_runs(source, engine, results), algorithm, seed)
        events = write_trace(folder, output)
    except (ValueError, OSError) as error:
        raise UserError(f"cannot write a timeline: {(str(error) or 'a file is damaged').splitlines()[0]}") from None
    say_whole(f"{output}: {folder.path}, {events:,} events")
    say("Open it in https://ui.perfetto.dev or chrome://tracing.")


def _runs(source: Path, engine: Engine | None, results: Path) -> list[RunFolder]:
    """Return the finished runs of an experiment, by algorithm and seed; UserError if there are none."""
    from testbed.record.run_dir import RunFolder
    from testbed.spec.experiment import named_after
    from testbed.spec.parsing.yaml_loader import read

    folder = source
    if os.path.isdir(source):
        refuse_engine(source, engine)
    else:
        content = read(source).value
        content = content if isinstance(content, dict) else {}
        other = engine is not None and engine != content.get("engine", Engine.virtual)
        folder = results / (str(content.get("name") or named_after(source)) + (f"-{engine}" if other else ""))
    paths = [folder] if (folder / "spec.yaml").exists() else folder.glob("*/seed=*/")
    found = [RunFolder(path) for path in paths if RunFolder(path).done]
    if found:
        return sorted(found, key=lambda run: (run.path.parent.name, _seed(run)))
    others = sorted({path.parents[2] for path in folder.parent.glob(f"{folder.name}-*/*/seed=*/DONE")})
    others += sorted({path.parents[2] for path in folder.glob("*/*/seed=*/DONE")})
    remedy = f"name a folder that does, like {others[0]}" if others else "run the experiment first: testbed run FILE"
    raise UserError(f"{folder} holds no finished run; {remedy}")


def _choose(runs: list[RunFolder], algorithm: str | None, seed: int | None) -> RunFolder:
    from testbed.spec.parsing.diagnostics import unknown

    labels = list(dict.fromkeys(run.path.parent.name for run in runs))
    if algorithm is not None and algorithm not in labels:
        raise UserError(unknown(algorithm, "an algorithm with a finished run", labels))
    fitting = [run for run in runs if algorithm in (None, run.path.parent.name)]
    chosen = [run for run in fitting if seed in (None, _seed(run))]
    if not chosen:
        seeds = ", ".join(str(one) for one in sorted({_seed(run) for run in fitting}))
        raise UserError(f"no finished run has seed {seed}; use one of {seeds}")
    return chosen[0]


def _seed(run: RunFolder) -> int:
    return int(run.path.name.removeprefix("seed="))
