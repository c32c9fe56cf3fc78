"""Serialisation of `spec.yaml`, the complete run spec in base units that is stored with every result."""

from __future__ import annotations

import re
from dataclasses import replace
from functools import lru_cache
from io import StringIO
from typing import Any, cast

from ruamel.yaml import YAML
from ruamel.yaml.representer import SafeRepresenter

from testbed.spec.parsing.diagnostics import Diagnostic, SpecError, raise_diagnostics
from testbed.spec.parsing.yaml_loader import parse_yaml
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import deserialise, serialise

_HEADER = "# One run, frozen. Times are seconds, sizes bytes, rates bit/s; delays are one-way.\n"

_UNICODE_BREAKS = "\x85\u2028\u2029"
"""Unicode line breaks, which round-trip only when escaped in double quotes."""


_SEED = re.compile(r"^seed: (-?[0-9]+)$", re.MULTILINE)


class _Representer(SafeRepresenter):
    def represent_text(self, value: str) -> Any:
        quotes = '"' if any(end in value for end in _UNICODE_BREAKS) else None
        return self.represent_scalar("tag:yaml.org,2002:str", value, style=quotes)


_Representer.add_representer(str, _Representer.represent_text)


def write_spec_yaml(run: RunSpec) -> str:
    """Serialise a run. Both the run and the text round-trip exactly through `read_spec_yaml`."""
    yaml = YAML(typ="safe", pure=True)
    yaml.Representer = _Representer
    yaml.default_flow_style = False
    yaml.sort_base_mapping_type_on_output = False  # type: ignore[assignment]
    yaml.allow_unicode = True
    yaml.width = 10_000
    text = StringIO()
    typed = deserialise(RunSpec, serialise(run))  # coerce ints in float fields, so that the text is stable
    yaml.dump(serialise(typed), text)
    return _HEADER + text.getvalue()


def read_spec_yaml(text: str, file: str = "spec.yaml") -> RunSpec:
    """Deserialise a run, using `file` as its name in messages.

    Parsing takes about 0.1 s, so runs that differ only in their seed share a cached result.

    Raises:
        SpecError: If the text is not a compatible run spec.
    """
    if (seed := _SEED.search(text)) is None:
        return _read(text, file)
    try:
        return replace(_read_cached(_SEED.sub("seed: 0", text, count=1)), seed=int(seed[1]))
    except SpecError:
        return _read(text, file)  # raise the error again with the file name


@lru_cache(maxsize=256)
def _read_cached(text: str) -> RunSpec:
    return _read(text, "")


def _read(text: str, file: str) -> RunSpec:
    document = parse_yaml(text, file)
    raise_diagnostics(document.diagnostics, file)
    try:
        return cast(RunSpec, deserialise(RunSpec, document.value))
    except (TypeError, KeyError, AttributeError, ValueError) as error:
        message = f"incompatible run spec ({error}); rerun the experiment with another results directory."
        raise SpecError([Diagnostic(file, 1, (), message)]) from None
