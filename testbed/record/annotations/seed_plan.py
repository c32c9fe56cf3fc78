"""The seeds that each algorithm is meant to have, stored in an experiment's `seeds.json`.

Without this file, every algorithm is meant to have every seed that any of them has.
"""

from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from testbed.record.json_file import read_optional, write_optional
from testbed.spec.sections.seeds import StoppingRule
from testbed.spec.serialisation import deserialise

FILE = "seeds.json"


@dataclass(frozen=True)
class SeedPlan:
    """The seeds of the algorithms that may have fewer than others, and the rule that chose them."""

    seeds: dict[str, tuple[int, ...]] = field(default_factory=dict)
    """Seeds by label, in the order in which they were added."""
    rule: StoppingRule | None = None
    """The rule of `seeds: auto`; None if the seeds were fixed in advance."""
    is_current: bool = True
    """False if the experiment has since been run with fixed seeds that omit some of these."""


def write_seed_plan(root: Path, plan: SeedPlan) -> None:
    """Write a plan to an experiment directory, or remove the file if the plan is empty."""
    write_optional(root / FILE, plan, default=SeedPlan())


def read_seed_plan(root: Path) -> SeedPlan:
    """Read the plan of an experiment directory, which is empty if there is none.

    Raises:
        UserError: If the file is corrupt or incompatible.
    """
    parse = partial(deserialise, SeedPlan)
    return read_optional(root / FILE, parse, default=SeedPlan(), fix="run the experiment again")
