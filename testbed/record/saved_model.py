"""Access to the final models that runs save with `workload.save_model`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from testbed.record.json_file import read_json

if TYPE_CHECKING:
    import pandas as pd

    from testbed.record.results import Results

MODEL_FILE, MODEL_INFO_FILE = "final_model.pt", "final_model.json"


def list_saved_models(results: Results) -> pd.DataFrame:
    """Return a row for each saved model: algorithm, seed, its node, time and version in `metrics`, and its path."""
    import pandas as pd

    rows = [
        {
            **read_json(Path(path, MODEL_INFO_FILE)),
            "algorithm": label,
            "seed": seed,
            "path": str(Path(path, MODEL_FILE)),
        }
        for label, seed, path in results.done[["algorithm", "seed", "path"]].itertuples(index=False, name=None)
        if Path(path, MODEL_FILE).is_file()
    ]
    return pd.DataFrame(rows, columns=["algorithm", "seed", "node", "time", "version", "path"])
