"""The finding of a check, whether it examines settings or results. `testbed.record.caveat` stores and orders them."""

from dataclasses import dataclass, field

from testbed.api.datatypes import Severity


@dataclass(frozen=True)
class Caveat:
    """Something that a reader of the results should know."""

    kind: str
    """Category, such as "delivery"; see `testbed.record.caveat_kinds`."""
    severity: Severity
    text: str
    """A sentence that stands alone, without a full stop."""
    subject: tuple[str, ...] = ()
    """Labels of the affected algorithms; empty if the whole experiment is affected."""
    action: str = ""
    """Suggested remedy, if any."""
    details: tuple[str, ...] = ()
    """One line per affected run, if `text` abbreviates them."""
    is_routine: bool = field(default=False, compare=False, metadata={"omit_default": True})
    """Whether any first result has it, so that a numbered step can take its place in a brief answer."""

    def __str__(self) -> str:
        return f"{self.text}; {self.action}" if self.action else self.text
