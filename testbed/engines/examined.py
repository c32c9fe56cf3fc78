"""Which engines work on this machine, and the error message for an engine that does not."""

from __future__ import annotations

from collections.abc import Sequence

from testbed.engines.host.checks import Need, format_needs, unmet_needs

ABOUT = {
    "virtual": "real packets on a clock of their own",
    "sim": "a model of the network",
    "live": "real packets on this machine's own kernel and clock",
}
"""The engines, the default one first."""


def needs_of(engine: str) -> list[Need]:
    """Return everything that any experiment on this engine may need."""
    if engine == "live":
        from testbed.engines.live.checks import needs as of_live

        return of_live()
    if engine == "virtual":
        from testbed.engines.virtual.checks import needs as of_virtual

        return of_virtual()
    from testbed.engines.host.dependencies import python_need

    return [python_need()]


def refusal(engine: str, needs: Sequence[Need]) -> str | None:
    """Return the error message if `engine` cannot run because of unmet `needs`, else None."""
    faults = unmet_needs(needs)
    if not faults:
        return None
    others = [name for name in ABOUT if name != engine and not unmet_needs(needs_of(name))]
    instead = f"What works here: {', '.join(f'--engine {name}' for name in others)}" if others else ""
    return f"the {engine} engine cannot run this here\n{format_needs(faults)}\n{instead}".rstrip()
