"""The training keys of the workload that an entry of `algorithms`, or a point of `tune.space`, overrides.

The keys are merged into the `workload` section, which is then validated again. They therefore accept the same values.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from pydantic import ValidationError

from testbed.api.update_rule import UpdateRuleOptions
from testbed.spec.catalogue import AlgorithmSchema, Context
from testbed.spec.parsing.diagnostics import field_error
from testbed.spec.parsing.key_aliases import ALIASES, PREFERRED_KEYS, canonicalise
from testbed.spec.run import AlgorithmConfig, Workload
from testbed.spec.sections.optimiser import check_own_rate
from testbed.spec.sections.workload import WorkloadSection
from testbed.spec.serialisation import deserialise
from testbed.spec.training import OWN_OPTIMISER, TRAINING_FIELDS, TRAINING_KEYS

OPTIONS = "optimizer_options"
MOMENTUM_OPTIMISERS = ("sgd", "nesterov")
"""The optimisers to which `sgd_momentum` applies."""


def is_training_key(key: str, config: AlgorithmConfig) -> bool:
    """Return whether a key of an entry or of its search space overrides the workload, rather than a hyperparameter."""
    name = key.partition(".")[0]
    return name not in config.shadowed and PREFERRED_KEYS.get(name, name) in TRAINING_KEYS and name != "batch"


def find_duplicate_keys(values: Mapping[str, Any]) -> Iterator[tuple[str, str, str]]:
    """Yield each training key that sets a value again, with the other key and the path of that value."""
    seen: dict[str, str] = {}
    for key in sorted(values, key=lambda key: "." in key):
        items = values[key] if isinstance(values[key], dict) else ()
        paths = [key, *(f"{key}.{item}" for item in items)]
        name = canonicalise(key.partition(".")[0])
        if name in seen and not isinstance(values[seen[name]], dict):  # a dotted key would replace this value
            paths.append(name)
        for path in paths:
            if (first := seen.setdefault(canonicalise(path), key)) != key:
                yield key, first, path
                break


def add_training_keys(config: AlgorithmConfig, values: Mapping[str, Any]) -> AlgorithmConfig:
    """Return an entry with further training keys. A key such as `optimizer_options.eps` sets one option."""
    training = dict(config.training or {})
    for path in sorted(values, key=lambda path: "." in path):  # a mapping before its items
        name, _, option = path.partition(".")
        key = PREFERRED_KEYS.get(name, name)
        mapping = training[key] if isinstance(training.get(key), dict) else {}
        training[key] = {**mapping, option: values[path]} if option else values[path]
    return replace(config, training=training or None)


def get_training_value(keys: Mapping[str, Any], path: str) -> Any:
    """Return the value of a key such as `clip` or `optimizer_options.eps` among some training keys, or None."""
    name, _, option = path.partition(".")
    value = keys.get(PREFERRED_KEYS.get(name, name), keys.get(ALIASES.get(name, name)))
    if not option:
        return value
    return value.get(option) if isinstance(value, dict) else None


def is_fixed(key: str, config: AlgorithmConfig) -> bool:
    """Return whether an entry sets or removes a training key, or removes the mapping to which the key belongs."""
    name, _, option = key.partition(".")
    name = PREFERRED_KEYS.get(name, name)
    if name not in config.overrides:
        return False
    value = config.overrides[name]
    return not option or value is None or (isinstance(value, dict) and option in value)


def find_own_rule(schema: AlgorithmSchema, hyper: Mapping[str, Any]) -> UpdateRuleOptions | None:
    """Return an algorithm's hyperparameters if they select its own update rule instead of the optimiser."""
    if not issubclass(schema.hparams, UpdateRuleOptions):
        return None
    options: UpdateRuleOptions = deserialise(schema.hparams, hyper)
    return options if options.replaces_optimiser() else None


@dataclass(frozen=True)
class TrainingResolver:
    """Validator of the training keys of entries, against an experiment's workload."""

    section: WorkloadSection
    context: Context

    def resolve(self, config: AlgorithmConfig, schema: AlgorithmSchema) -> AlgorithmConfig:
        """Return an entry with the `changes` that follow from its keys.

        Raises:
            ValidationError: With a location relative to the entry.
        """
        section = self.merge(config)
        if section.has_implicit_optimiser and config.lr and not find_own_rule(schema, config.hyper):
            check_own_rate(config.lr, section.report.lr)
        if config.sgd_momentum is not None and section.optimiser not in MOMENTUM_OPTIMISERS:
            raise field_error(f"sgd_momentum does not apply to {name_optimiser(section.optimiser)}; remove it.")
        config = replace(self._record_changes(config, section, schema), written=config.training or {})
        if section.lr_cosine and config.training and "lr_cosine" in config.training:  # stored runs have this field
            training = {key: value for key, value in config.training.items() if key != "lr_cosine"}
            config = replace(config, lr_cosine=section.lr_cosine, training=training or None)
        return config

    def resolve_trial(self, config: AlgorithmConfig, schema: AlgorithmSchema) -> AlgorithmConfig:
        """Like `resolve`, for an entry whose rate and momentum the tuner chooses."""
        return self._record_changes(config, self.merge(config), schema)

    def apply(self, config: AlgorithmConfig, schema: AlgorithmSchema) -> Workload:
        """Return the workload of such an entry."""
        return self.resolve_trial(config, schema).apply_to(self.section.to_workload())

    def _record_changes(
        self, config: AlgorithmConfig, section: WorkloadSection, schema: AlgorithmSchema
    ) -> AlgorithmConfig:
        shared, own = self.section.to_workload(), section.to_workload()
        if find_own_rule(schema, config.hyper):
            own = own.with_plain_sgd()
        changes = [
            (name, getattr(own, name)) for name in TRAINING_FIELDS if getattr(own, name) != getattr(shared, name)
        ]
        return replace(config, changes=tuple(changes))

    def merge(self, config: AlgorithmConfig) -> WorkloadSection:
        """Return the `workload` section with an entry's training keys, but not its rate. A null removes a key."""
        if not config.training and config.lr_cosine is None:
            return self.section
        own = {ALIASES.get(key, key): value for key, value in (config.training or {}).items()}
        if config.lr_cosine is not None:
            own.setdefault("lr_cosine", config.lr_cosine)
        written = dict(self.section.written)
        if self.changes_optimiser(config):
            dropped = ["optimiser_options", "momentum", "betas"]
            written["lr"] = self.section.lr
            if own["optimiser"] == OWN_OPTIMISER:
                dropped += ["weight_decay", "lr"]
            written = {key: value for key, value in written.items() if key not in dropped}
        elif isinstance(own.get("optimiser_options"), dict):
            own["optimiser_options"] = written.get("optimiser_options", {}) | own["optimiser_options"]
        if config.sgd_momentum and (own.get("optimiser") or self.section.optimiser) in MOMENTUM_OPTIMISERS:
            written["momentum"] = config.sgd_momentum
        merged = {key: value for key, value in (written | own).items() if value is not None}
        try:
            return WorkloadSection.model_validate(merged, context=self.context)
        except ValidationError as error:
            raise _relocate(error, config) from None

    def changes_optimiser(self, config: AlgorithmConfig) -> bool:
        """Return whether an entry names another optimiser than the workload has."""
        if "optimizer" not in config.overrides:
            return False
        name = config.overrides["optimizer"]
        if name is None:  # selects the default
            return self.section.optimiser not in ("sgd", OWN_OPTIMISER)
        same = (self.section.optimiser, self.section.written.get("optimiser", self.section.optimiser))
        return str(name).casefold() not in (str(item).casefold() for item in same)

    def find_missing_rate(self, config: AlgorithmConfig, schema: AlgorithmSchema) -> str:
        """Explain why the workload's rate does not suit an entry, or return an empty string."""
        if config.lr or "lr" in config.hyper:
            return ""
        section = self.merge(config)
        fix = 'give this entry its own, as in "lr: 0.1", or add "tune"'
        shared = name_optimiser(self.section.optimiser)
        if find_own_rule(schema, config.hyper):
            momentum = section.momentum if config.sgd_momentum is None else config.sgd_momentum
            if section.optimiser != "sgd" or momentum:
                unused = "SGD with momentum" if section.optimiser == "sgd" else name_optimiser(section.optimiser)
                return f"{config.name} has its own update rule, so it cannot use {unused} or workload.lr; {fix}."
        if self.changes_optimiser(config) and section.optimiser != OWN_OPTIMISER:
            return f"workload.lr is meant for {shared}, not for {name_optimiser(section.optimiser)}; {fix}."
        return ""


def name_optimiser(name: str) -> str:
    """Return a short name of `Workload.optimiser`."""
    return "the module's optimiser" if name == OWN_OPTIMISER else name.rpartition("/")[2]


def _relocate(error: ValidationError, config: AlgorithmConfig) -> ValidationError:
    """Return the first error of a merged section, at the entry's own key if it has that key."""
    details = error.errors()[0]
    key, *rest = details["loc"] or ("",)
    key = "sgd_momentum" if key == "momentum" else PREFERRED_KEYS.get(str(key), key)
    if key in config.overrides:
        return field_error(details["msg"], key, *rest)
    if key == "sgd_momentum":
        return field_error(details["msg"].replace('"momentum', '"sgd_momentum'), key)
    return field_error(f"with this entry's keys, workload.{key}: {details['msg']}")
