"""Read and write `spec.yaml`, which every result has: the complete specification of its run, in base units."""

from __future__ import annotations

import re
from dataclasses import replace
from functools import lru_cache
from io import StringIO
from typing import Any, cast

from ruamel.yaml import YAML
from ruamel.yaml.representer import SafeRepresenter

from testbed.spec.parsing.diagnostics import Fault, SpecError, refuse_if_any
from testbed.spec.parsing.yaml_loader import parse
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import from_plain, to_plain

_HEAD = "# One run, frozen. Times are seconds, sizes bytes, rates bit/s; delays are one-way.\n"

_ODD_LINE_ENDS = "\x85\u2028\u2029"
"""Read back as a space unless they are escaped, which is possible only in double quotes."""


_SEED = re.compile(r"^seed: (-?[0-9]+)$", re.MULTILINE)


class _Representer(SafeRepresenter):
    def text(self, value: str) -> Any:
        quotes = '"' if any(end in value for end in _ODD_LINE_ENDS) else None
        return self.represent_scalar("tag:yaml.org,2002:str", value, style=quotes)


_Representer.add_representer(str, _Representer.text)


def write_spec_yaml(run: RunSpec) -> str:
    """The run as text. `read_spec_yaml` returns an equal run, whose text is the same."""
    yaml = YAML(typ="safe", pure=True)
    yaml.Representer = _Representer
    yaml.default_flow_style = False
    yaml.sort_base_mapping_type_on_output = False  # type: ignore[assignment]
    yaml.allow_unicode = True
    yaml.width = 10_000
    text = StringIO()
    typed = from_plain(RunSpec, to_plain(run))  # 20 where a float belongs would come back as 20.0
    yaml.dump(to_plain(typed), text)
    return _HEAD + text.getvalue()


def read_spec_yaml(text: str, file: str = "spec.yaml") -> RunSpec:
    """The run in a text; SpecError if another program or version wrote it. `file` is its name in messages.

    Runs that differ only in their seed are parsed once, as that takes a tenth of a second.
    """
    if (seed := _SEED.search(text)) is None:
        return _read(text, file)
    try:
        return replace(_read_for_all_seeds(_SEED.sub("seed: 0", text, count=1)), seed=int(seed[1]))
    except SpecError:
        return _read(text, file)  # whose message names the file


@lru_cache(maxsize=256)
def _read_for_all_seeds(text: str) -> RunSpec:
    return _read(text, "")


def _read(text: str, file: str) -> RunSpec:
    document = parse(text, file)
    refuse_if_any(document.faults, file)
    try:
        return cast(RunSpec, from_plain(RunSpec, document.value))
    except (TypeError, KeyError, AttributeError, ValueError) as error:
        message = f"is not a run of this version ({error}); run it again in another folder."
        raise SpecError([Fault(file, 1, (), message)]) from None
