"""The changes since an experiment was published: of its parsed settings, and of the code that computes its runs."""

import hashlib
import json
from dataclasses import replace
from pathlib import Path
from typing import Any

from docs.generators.published import Publication
from testbed.engines.virtual.kernel.recipe import compute_guest_digest
from testbed.record.revisions import get_revision, list_components
from testbed.runner.loading import read_experiment
from testbed.spec.hidden_values import mask_hidden_values
from testbed.spec.loader.expand import expand
from testbed.spec.loader.experiment import Experiment
from testbed.spec.loader.sweep import Sweep
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise


def read_sweep(publication: Publication, root: Path) -> Sweep:
    """Read the file of a published experiment with the published options.

    Raises:
        UserError: If the file is missing or invalid, or the options do not apply to it.
    """
    file = root / publication.file
    return read_experiment(file, publication.engine_option, publication.only, settings=publication.settings)


def list_setting_changes(publication: Publication, sweep: Sweep, root: Path) -> list[str]:
    """Return a message if the parsed settings of `sweep` are not the published ones."""
    stored = publication.digests
    current = hash_configs(sweep, root)
    # A respelled or reordered axis renames the configurations, so their digests are compared without the names.
    has_same_runs = sorted(current.values()) == sorted(stored.values())
    names_keep_meaning = all(current[name] == stored[name] for name in current.keys() & stored.keys())
    if has_same_runs and names_keep_meaning:
        return []
    return [f"the settings of {publication.file} have changed"]


def list_code_changes(publication: Publication, sweep: Sweep) -> list[str]:
    """Return a message for each component of the runs that has another revision now, and for a changed kernel."""
    changes = []
    runs = [run for config in sweep.configs for run in _expand_first_seed(config.experiment)]
    for name in sorted({name for run in runs for name in list_components(run)}):
        if publication.revisions.get(name) != get_revision(name):
            changes.append(f"{name} has a new revision")
    if publication.engine == "virtual" and publication.kernel != compute_guest_digest():
        changes.append("the patch or configuration of the guest kernel has changed")
    return changes


def hash_configs(sweep: Sweep, root: Path) -> dict[str, str]:
    """Hash what each configuration runs. A changed default counts, whereas one that the file spells out does not."""
    digests = {}
    for config in sweep.configs:
        text = json.dumps(serialise(_describe_experiment(config.experiment)), sort_keys=True, ensure_ascii=False)
        relative = text.replace(str(root.resolve()), "")
        digests[config.experiment.name] = hashlib.sha256(relative.encode()).hexdigest()[:16]
    return digests


def _describe_experiment(experiment: Experiment) -> dict[str, Any]:
    """Return the runs and the trials of a configuration, and the settings that only its summary uses."""
    runs = []
    for run in _expand_first_seed(experiment):
        algorithm = replace(run.algorithm, stored_traits=None)  # they are part of the code
        runs.append(mask_hidden_values(replace(run, experiment="", algorithm=algorithm)))
    description = {
        "runs": runs,
        "seeds": [experiment.get_seeds(entry) for entry in experiment.algorithms],
        "stopping rule": experiment.stopping_rule,
        "names": [entry.display_name for entry in experiment.algorithms],
        "costs": (experiment.pricing, experiment.power),
    }
    if tune := experiment.tune:
        description["tune"] = (tune.seeds, tune.engine, tune.validation, tune.finalists, tune.keep, tune.target)
        description["trials"] = [search.points for search in experiment.searches.values()] or tune.lr
        if widening := [label for label, search in experiment.searches.items() if search.may_widen]:
            description["widening"] = widening
    return description


def _expand_first_seed(experiment: Experiment) -> list[RunSpec]:
    return expand(experiment.model_copy(update={"seeds": experiment.seeds[:1]}))
