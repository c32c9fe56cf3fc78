"""JSON Schema of experiment files, derived from the sections and from the algorithms' hyperparameters.

The schema describes what a file contains, such as "20 ms", whereas pydantic's would describe the parsed values. It
accepts every valid file; references, and rules that involve several keys, are left to `testbed check`.
"""

import re
import types
import typing
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, PlainValidator
from pydantic.fields import FieldInfo

from testbed.node.algorithm_info import describe_algorithms, read_field_docs
from testbed.node.algorithm_loader import AlgorithmLoadError, build_catalogue
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.loader.experiment import Experiment
from testbed.spec.network.presets import PRESETS
from testbed.spec.network.topology import SECTIONS, import_section
from testbed.spec.parsing.key_aliases import ALIASES
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import QUANTITIES, RATE, SIZE, Quantity
from testbed.spec.parsing.yaml_loader import parse_yaml
from testbed.spec.run import Workload
from testbed.spec.sections.algorithms import MAX_LR, build_hparams_section
from testbed.spec.sections.horizon import HorizonSection
from testbed.spec.sections.optimiser import OPTIMISERS
from testbed.spec.sections.table import TableSection
from testbed.spec.sections.workload import WorkloadSection
from testbed.spec.training import TRAINING_KEYS
from testbed.usercode.confinement.execution import confine_user_code

type Schema = dict[str, Any]
TITLE = "wan-testbed experiment"
_TYPES = {bool: "boolean", int: "integer", float: "number", str: "string", types.NoneType: "null"}
_BOUNDS = {"gt": "exclusiveMinimum", "ge": "minimum", "lt": "exclusiveMaximum", "le": "maximum"}
_NUMBER = r"^\s*[-+]?[\d.][\d.,' ]*([eE][-+]?\d+)?\s*"
_COUNT = r"^[\d.]+(,\d{3}|\s*([kKmMbBtT]|[mMbB]illion)$)"
_PATH = r"/|\.py$"
_ENTRY_KEYS: Schema = {
    "use": {"type": "string", "doNotSuggest": True},
    "label": {"type": "string", "description": "Name in the results; required to list an algorithm twice."},
    "display_name": {"type": "string", "description": "Name in tables and figures; changing it reruns nothing."},
    "lr": {"type": "number", "exclusiveMinimum": 0, "maximum": MAX_LR, "description": "Overrides workload.lr."},
    "sgd_momentum": {
        "type": "number",
        "minimum": 0,
        "exclusiveMaximum": 1,
        "description": "Overrides workload.momentum.",
    },
    **{key: {"description": f"Overrides workload.{key}."} for key in TRAINING_KEYS},
    **{ALIASES[key]: {"doNotSuggest": True} for key in TRAINING_KEYS if key in ALIASES},
    "max_seeds": {"type": "integer", "minimum": 1, "description": "Uses only this many of the experiment's seeds."},
    "tuned": {"type": "boolean", "description": "States that this entry's settings were tuned for this experiment."},
}
"""Keys that every entry of `algorithms` has in addition to its hyperparameters."""


@confine_user_code
def build_schema() -> Schema:
    """Return the schema of an experiment file. `#/definitions/network` is that of a network file."""
    builder, catalogue = _Builder(), build_catalogue()
    root, definitions = builder.describe_section(Experiment), builder.definitions
    definitions["network"] = builder.describe_network()
    root["properties"]["network"] = _refer("network")
    root["properties"]["algorithms"] = builder.describe_algorithms()
    root["properties"]["matrix"] = {
        "description": "Values to sweep for each path, such as {workload.lr: [0.05, 0.1]}.",
        "type": "object", "additionalProperties": {"type": ["array", "object"]},
    }  # fmt: skip
    workload, custom = definitions["WorkloadSection"]["properties"], {"type": "string", "pattern": "[:./]"}
    workload["data"] |= {
        "anyOf": [_describe_choices(sorted(catalogue.datasets)), custom, builder.convert(TableSection)]
    }
    workload["model"] |= {"anyOf": [_describe_choices(sorted(catalogue.models)), custom]}
    workload["payload"] |= {"anyOf": [_describe_choices(sorted(catalogue.models)), builder.convert(SIZE)]}
    for key in ("optimiser", "optimizer"):
        workload[key] |= {"anyOf": [_describe_choices(sorted(OPTIMISERS)), custom]}
    del workload["data"]["type"]
    complete = _require(Experiment, optional={"name"})
    # A custom model may be a Lightning module, which has its own rate.
    has_custom_model = {"required": ["model"], "properties": {"model": custom}}
    required = {"if": has_custom_model, "then": _require(WorkloadSection, {"lr"}), "else": _require(WorkloadSection)}
    complete["properties"] = {"workload": required, "horizon": _require(HorizonSection)}
    timed = _require(Experiment, optional={"name", "horizon"})
    timed["properties"] = {"workload": {"required": ["precision"]}}
    has_parameters = {"required": ["workload"], "properties": {"workload": {"required": ["parameters"]}}}
    complete = {"if": has_parameters, "then": timed, "else": complete}
    return {
        "$schema": "http://json-schema.org/draft-07/schema#", "title": TITLE, **root,
        # A matrix may supply any key, and programs need few.
        "if": {"not": {"anyOf": [{"required": ["matrix"]}, {"required": ["programs"]}]}}, "then": complete,
        "definitions": definitions,
    }  # fmt: skip


class _Builder:
    """Converter from type annotations to schemas, which collects shared definitions."""

    def __init__(self) -> None:
        self.definitions: dict[str, Schema] = {}

    def convert(self, hint: Any) -> Schema:
        """Return the schema of a type. An unknown type allows any value."""
        origin, arguments = typing.get_origin(hint), typing.get_args(hint)
        if origin is Annotated:
            return self._convert_annotated(arguments[0], arguments[1:])
        if origin in (typing.Union, types.UnionType):
            return _unite(map(self.convert, arguments))
        if origin is Literal:
            return _describe_choices(arguments)
        if hint is int:
            return {"type": ["integer", "string"], "pattern": _COUNT}
        if origin is dict:
            return {"type": "object", "additionalProperties": self.convert(arguments[1])}
        if origin is tuple and Ellipsis not in arguments:
            items = _unite(map(self.convert, arguments))
            return {"type": "array", "items": items, "minItems": len(arguments), "maxItems": len(arguments)}
        if origin in (tuple, list, set, frozenset):
            return {"type": "array", "items": self.convert(arguments[0])}
        if isinstance(hint, Quantity):
            return self._define(re.sub(r"\W", "_", hint.name), _describe_quantity(hint))
        if isinstance(hint, type) and issubclass(hint, Section):
            name = hint.__name__.lstrip("_")
            return _refer(name) if name in self.definitions else self._define(name, self.describe_section(hint))
        return {"type": _TYPES[hint]} if hint in _TYPES else {}

    def _convert_annotated(self, hint: Any, metadata: Iterable[Any]) -> Schema:
        """Apply the bounds of a type, and the inputs that its validators declare with `accepts`."""
        schema = self.convert(hint)
        items = [inner for item in metadata for inner in (item.metadata if isinstance(item, FieldInfo) else [item])]
        if not any(isinstance(item, PlainValidator) for item in items) and "$ref" not in schema:
            bounds = ((key, getattr(item, name, None)) for item in items for name, key in _BOUNDS.items())
            schema |= {key: bound for key, bound in bounds if isinstance(bound, int | float)}
        for item in items:
            if isinstance(item, PlainValidator | BeforeValidator):
                inputs = [self.convert(kind) for kind in getattr(item.func, "accepted_types", [Any])]
                schema = _unite([schema, *inputs] if isinstance(item, BeforeValidator) else inputs)
        return schema

    def _define(self, name: str, schema: Schema) -> Schema:
        self.definitions[name] = schema
        return _refer(name)

    def describe_section(self, section: type[Section], notes: Mapping[str, Schema] | None = None) -> Schema:
        """Return the schema of a mapping. `notes` adds keywords to its fields."""
        docs = (read_field_docs(Workload) if section is WorkloadSection else {}) | read_field_docs(section)
        properties = {}
        for key, name in section._map_keys().items():
            field = section.model_fields[name]
            schema = self._convert_annotated(field.annotation, field.metadata)
            schema = schema if section.allows_null else _drop_null(schema)
            extra: Schema = {"description": docs[name]} if name in docs else {}
            if field.examples:
                extra["examples"] = [parse_yaml(example, name).value for example in field.examples]
            extra |= (notes or {}).get(name, {})
            properties[key] = ({"allOf": [schema]} if "$ref" in schema and extra else schema) | extra
        summary = {"description": section.__doc__.splitlines()[0]} if section.__doc__ else {}
        return {**summary, "type": "object", "properties": properties, "additionalProperties": False}

    def describe_network(self) -> Schema:
        """Return the schema of a network, whose form is selected by a key such as `preset`."""
        forms: list[tuple[Schema, type[Section]]] = [
            *(({"required": ["preset"], "properties": {"preset": {"const": key}}}, PRESETS[key]) for key in PRESETS),
            *(({"required": [key]}, import_section(key)) for key in SECTIONS if key != "preset"),
        ]
        overrides: dict[str, list[Schema]] = {}
        for _, section in forms:
            for key, schema in self.describe_section(section)["properties"].items():
                overrides.setdefault(key, []).append(schema)
        properties = {key: _unite(schemas) for key, schemas in overrides.items() if key not in SECTIONS}
        reference = {"properties": {"use": {"type": "string"}, **properties}, "additionalProperties": False}
        cases = [({"required": ["use"]}, reference), *((test, self.convert(section)) for test, section in forms)]
        keys: Schema = {key: {} for key in ("use", *SECTIONS)} | {"preset": _describe_choices(PRESETS)}
        return {
            "description": "The name of a network (see `testbed network list`), a path, or a definition.",
            "type": ["string", "object"], "properties": keys,
            "allOf": [{"if": {"type": "object", **test}, "then": schema} for test, schema in cases],
        }  # fmt: skip

    def describe_algorithms(self) -> Schema:
        """Return the schema of the `algorithms` section."""
        algorithms, by_name, cases = build_catalogue().algorithms, dict[str, Schema](), []
        for name in algorithms:
            with suppress(AlgorithmLoadError):  # a broken file in algorithms/ is reported when it is used
                (info,) = describe_algorithms([name])
                notes = {
                    item.name: {"description": f"Extension. {item.description}" if item.extension else item.description}
                    | ({} if item.required else {"default": item.default})
                    for item in info.hparams
                }
                schema = self.describe_section(build_hparams_section(algorithms[name].hparams), notes)
                schema["properties"] = _ENTRY_KEYS | schema["properties"]
                reference = self._define(name, schema | {"description": info.summary, "type": ["object", "null"]})
                spellings = {name, BUILTIN_ALGORITHMS[name].published_name if name in BUILTIN_ALGORITHMS else name}
                by_name |= dict.fromkeys(sorted(spellings), reference)
                cases.append({"if": {"properties": {"use": {"enum": sorted(spellings)}}}, "then": reference})
        names = {"anyOf": [{"enum": list(by_name)}, {"type": "string", "pattern": _PATH}]}
        mapping = {
            "if": {"required": ["use"]},
            "then": {"properties": {"use": names}, "allOf": cases},
            "else": {
                "properties": by_name, "patternProperties": {_PATH: {"type": ["object", "null"]}},
                "additionalProperties": False, "minProperties": 1, "maxProperties": 1,
            },
        }  # fmt: skip
        entry = {"if": {"type": "object"}, "then": mapping, "else": names}
        return {
            "description": "Algorithms to compare; see `testbed algorithms`.",
            "if": {"type": "string"}, "then": names, "else": {"type": "array", "items": entry, "minItems": 1},
        }  # fmt: skip


def _describe_choices(choices: Iterable[Any]) -> Schema:
    """List the choices for completion, and accept them in any case. JSON Schema's patterns have no flag for that."""
    choices = list(choices)
    names = "|".join(re.escape(choice).replace("\\-", "-") for choice in choices if isinstance(choice, str))
    if not names:
        return {"enum": choices}
    pattern = re.sub("[a-zA-Z]", lambda letter: f"[{letter[0]}{letter[0].swapcase()}]", names)
    return {"anyOf": [{"enum": choices}, {"type": "string", "pattern": f"^({pattern})$"}]}


def _describe_quantity(kind: Quantity) -> Schema:
    """Require a number and a unit that is not another quantity's. Valid units have too many spellings to list."""
    others = {unit for other in QUANTITIES for unit in other.units if unit not in kind.units}
    others = {unit for unit in others if not (kind is RATE and re.search("bits?$", unit))}  # `tc` notation
    return {
        "description": f'A {kind.name} such as "{kind.example}".', "type": "string",
        "pattern": rf"{_NUMBER}[^\d\s.,']", "patternErrorMessage": f'Expected a {kind.name} such as "{kind.example}".',
        "not": {"pattern": rf"{_NUMBER}({'|'.join(sorted(others))})\s*$"},
    }  # fmt: skip


def _require(section: type[Section], optional: Iterable[str] = ()) -> Schema:
    """Return a schema that requires some spelling of each mandatory key."""
    names = [name for name, field in section.model_fields.items() if field.is_required() and name not in optional]
    spellings = [[key for key, target in section._map_keys().items() if target == name] for name in names]
    conditions = [_unite({"required": [key]} for key in reversed(keys)) for keys in spellings]
    return {"allOf": conditions} if conditions else {}  # an empty allOf is invalid


def _refer(name: str) -> Schema:
    return {"$ref": f"#/definitions/{name}"}


def _unite(schemas: Iterable[Schema]) -> Schema:
    """Return a schema that accepts what any of `schemas` does."""
    options: list[Schema] = []
    for schema in schemas:
        options += [item for item in (schema["anyOf"] if [*schema] == ["anyOf"] else [schema]) if item not in options]
    return {} if {} in options else options[0] if len(options) == 1 else {"anyOf": options}


def _drop_null(schema: Schema) -> Schema:
    """Remove the alternative None, which stands for an omitted key."""
    if "anyOf" not in schema:
        return schema
    inner = _unite(option for option in schema["anyOf"] if option != {"type": "null"})
    rest = {key: value for key, value in schema.items() if key != "anyOf"}
    return ({"allOf": [inner]} if "$ref" in inner and rest else inner) | rest
