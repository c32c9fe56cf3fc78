"""Resumable benchmarks: results are appended to a JSON Lines file and reused on restart."""

import argparse
import json
import math
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any


def make_parser(docstring: str | None, name: str) -> argparse.ArgumentParser:
    """Return a parser with the options that `Checkpoint` needs."""
    parser = argparse.ArgumentParser(description=docstring, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--output", type=Path, default=Path(f"results/{name}.jsonl"), help="checkpoint file")
    parser.add_argument("--budget", type=float, default=math.inf, help="seconds after which to stop measuring")
    return parser


class Checkpoint:
    """Stored results of a benchmark, by key."""

    def __init__(self, path: Path, budget: float) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        self._path, self._deadline = path, time.monotonic() + budget
        rows = map(json.loads, path.read_text().splitlines()) if path.exists() else ()
        self._results = {row["key"]: row["result"] for row in rows}

    def get(self, key: str, compute: Callable[[], Any]) -> Any:
        """Return a stored result, or compute and store it. Exits if the time budget is exhausted."""
        if key not in self._results:
            if (start := time.monotonic()) > self._deadline:
                raise SystemExit("time budget exhausted; run the command again to resume")
            result = self._results[key] = compute()
            with self._path.open("a") as file:
                file.write(json.dumps({"key": key, "result": result, "seconds": time.monotonic() - start}) + "\n")
        return self._results[key]
