"""The axis values of a stored sweep, for results that are read without their experiment file."""

import re
from collections.abc import Collection
from pathlib import Path

lazy import pandas as pd

from testbed.record.annotations.selection import read_selection
lazy from testbed.analysis.text.formatting import unescape_formula
lazy from testbed.record.masked_files import has_credentials
lazy from testbed.spec.loader.masked_settings import is_credential_label
lazy from testbed.spec.loader.matrix import format_cell_name


def find_axis_values(root: Path, names: Collection[str]) -> dict[str, dict[str, str]]:
    """Return the axis values of the configurations with these directory names, in matrix order if it is recorded."""
    configs = {name: values for name, values in _read_axis_values(root).items() if name in names}
    unrecorded = set(names) - configs.keys()
    for name in sorted(unrecorded, key=_pad_numbers):
        configs[name] = read_selection(root / name).axis_values or _split_name(name)
    _mask_credentials(root, configs)
    return configs


def _split_name(name: str) -> dict[str, str]:
    """Return the abbreviated axis values in the name of a directory, for which earlier versions stored no others."""
    settings = (setting.partition("=") for setting in name.split(","))
    return {axis: value for axis, _, value in settings}


def _mask_credentials(root: Path, configs: dict[str, dict[str, str]]) -> None:
    """Replace the labels that earlier versions took from credentials. Their positions in the file are not known."""
    numbers: dict[str, int] = {}
    for name in sorted(configs):
        for axis, label in configs[name].items():
            if is_credential_label(axis, label) and has_credentials(root / name):
                number = numbers.setdefault(label, len(numbers) + 1)
                configs[name][axis] = f"masked-{number}"


def _pad_numbers(name: str) -> str:
    """Pad numbers with zeros, so that "workers=8" sorts before "workers=16"."""
    return re.sub(r"\d+", lambda number: number[0].zfill(20), name)


def _read_axis_values(root: Path) -> dict[str, dict[str, str]]:
    """Return the axis values of each configuration in matrix order, keyed by directory name.

    The values are read from `sweep.csv`, because directory names are sanitised.
    """
    if not (root / "sweep.csv").is_file():
        return {}
    table = pd.read_csv(root / "sweep.csv", dtype=str, keep_default_na=False)
    axes = table.loc[:, :"algorithm"].drop(columns="algorithm").drop_duplicates()
    configs = {}
    for row in axes.to_dict("records"):
        values = {str(axis).removesuffix("_matrix"): unescape_formula(value) for axis, value in row.items()}
        configs[format_cell_name(values)] = values
    return configs
