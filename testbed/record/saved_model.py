"""Access to the final models that runs save with `workload.save_model`."""

import logging
from pathlib import Path

lazy import pandas as pd

from testbed.record.json_file import read_json
from testbed.record.tables import MEAN
lazy from testbed.record.results import Results

MODEL_FILE, MODEL_INFO_FILE = "final_model.pt", "final_model.json"


def list_saved_models(results: Results) -> pd.DataFrame:
    """Return a row for each saved model: algorithm, seed, its node, time and version in `metrics`, and its path."""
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
    for row in rows:
        _warn_if_not_reported(results, row["algorithm"], row["seed"], row["node"])
    return pd.DataFrame(rows, columns=["algorithm", "seed", "node", "time", "version", "path"])


def _warn_if_not_reported(results: Results, label: str, seed: int, node: str) -> None:
    """Warn if a saved model belongs to one of several servers, whose scores are reported together."""
    metrics = results.metrics
    trained = metrics[(metrics["algorithm"] == label) & (metrics["seed"] == seed) & (metrics["version"] > 0)]
    if node != MEAN and (count := trained["node"].nunique()) > 1:
        logging.getLogger(__name__).warning(
            "%s seed %s: the saved model is that of %s, one of %d nodes that submit models, so its score may differ "
            "from the reported one; see its row in the metrics table",
            label, seed, node, count,
        )  # fmt: skip
