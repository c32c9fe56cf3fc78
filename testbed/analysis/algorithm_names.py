"""Names of the built-in algorithms and their variants, for display. Data files and frames always use labels."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import MISSING, fields, replace
from typing import TYPE_CHECKING, Any

from testbed.node.algorithm_loader import find_algorithm, make_algorithm
from testbed.record.annotations.descriptions import AlgorithmDescription
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import AlgorithmConfig

if TYPE_CHECKING:
    from testbed.record.results import Results

PUBLISHED_NAMES = {name: row.published_name for name, row in BUILTIN_ALGORITHMS.items()}
MAX_LENGTH = 24
"""Number of characters above which several extensions are counted instead of listed."""


def get_display_names(results: Results, *others: Results) -> dict[str, str]:
    """Map every algorithm label to a unique display name, which covers its runs in all the given results.

    See `format_algorithm`. A published spelling is not used if another algorithm is already labelled that way.
    """
    configs: dict[str, list[AlgorithmConfig]] = {label: [] for item in (results, *others) for label in item.algorithms}
    for item in (results, *others):
        for (label, _), run in item.specs.items():
            if run.algorithm not in configs.setdefault(label, []):
                configs[label].append(run.algorithm)
    # Keep suffixes such as " (earlier)", which mark runs that are not pooled.
    names = {
        label: label.replace(items[0].label, format_algorithm(items), 1) if items else PUBLISHED_NAMES.get(label, label)
        for label, items in configs.items()
    }
    counts = Counter(names.values())
    return {label: name if counts[name] == 1 else label for label, name in names.items()}


def format_algorithm(configs: Sequence[AlgorithmConfig]) -> str:
    """Return the display name of the configurations of one label.

    An entry's `display_name` takes precedence.

    A built-in algorithm has its published spelling, followed by the extensions that any configuration uses, as in
    "NBSync + server lr". A custom label replaces the spelling, or precedes the name of a variant. Custom algorithms and
    programs keep their labels, so that displaying results never runs a user's code.

    The name of a reference ends in "(reference)", which marks it in every table and figure.
    """
    name = _name_variant(configs)
    return f"{name} (reference)" if any(config.pools_data for config in configs) else name


def _name_variant(configs: Sequence[AlgorithmConfig]) -> str:
    if configs[0].display_name:
        return configs[0].display_name
    label, name = configs[0].label, configs[0].name
    if name not in PUBLISHED_NAMES or any(item.file or item.programs or item.name != name for item in configs):
        return label
    descriptions: dict[str, str] = {}
    for config in configs:
        for key in _list_extensions(config):
            text = _describe_extension(key, config.hyper.get(key))
            descriptions[key] = text if descriptions.get(key, text) == text else key.replace("_", " ")
    if not descriptions:
        return PUBLISHED_NAMES[name] if label == name else label
    extensions = " + ".join(descriptions.values())
    if len(descriptions) > 1 and len(extensions) > MAX_LENGTH:
        extensions = f"{len(descriptions)} extensions"
    variant = f"{PUBLISHED_NAMES[name]} + {extensions}"
    return variant if label == name else f"{label} ({variant})"


def describe_builtin(config: AlgorithmConfig) -> AlgorithmDescription | None:
    """Return the reference and the defaults of a built-in algorithm, or None for any other entry."""
    if config.file or config.programs or config.name not in PUBLISHED_NAMES:
        return None
    return AlgorithmDescription.of(find_algorithm(config))


def get_defaults(config: AlgorithmConfig) -> dict[str, Any]:
    """Return the defaults of all hyperparameters of a built-in algorithm, and none for any other entry."""
    if config.is_custom:
        return {}
    return {item.name: item.default for item in fields(find_algorithm(config).Hyper) if item.default is not MISSING}


def mark_derived(description: AlgorithmDescription, original: str) -> AlgorithmDescription:
    """Replace a reference that a variant has kept from a built-in algorithm, whose authors did not write it."""
    inherited = describe_builtin(AlgorithmConfig(original, original))
    if inherited is None or description.reference != inherited.reference:
        return description
    name = PUBLISHED_NAMES[original]
    if inherited.is_reconstructed:
        name = f"a reconstruction of {name}"
    return replace(description, reference=f"Derived from {name}", is_derived=True)


def _list_extensions(config: AlgorithmConfig) -> list[str]:
    if not config.hyper:
        return []
    try:
        return make_algorithm(config).list_extensions()
    except KeyError, TypeError, ValueError:  # settings of another version, which this one cannot vouch for
        return list(config.hyper)


def _describe_extension(key: str, value: object) -> str:
    """Describe a setting, such as "server lr", "reset momentum" or "no nesterov"."""
    prefix = "no " if value is False else "zero " if value == 0 else f"{value} " if isinstance(value, str) else ""
    return f"{prefix}{key}".replace("_", " ")
