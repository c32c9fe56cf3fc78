"""A WAN and heterogeneity testbed for distributed training, on a virtual clock.

    import testbed as tb

    results = tb.run("experiments/quickstart.yaml", engine="sim")
    print(results.answer)
    results.metrics                       # pandas frames
    tb.load("results/quickstart-sim")     # the same, without running anything

`tb.Experiment` takes an experiment written in Python, with classes and functions of your own in it.
"""

from typing import TYPE_CHECKING, Any

from testbed import compat

if TYPE_CHECKING:
    from testbed.api import Algorithm, Node
    from testbed.errors import UserError
    from testbed.scripting.experiment import Experiment
    from testbed.scripting.results import Results
    from testbed.scripting.run import load, run

    __version__: str

__all__ = ["Algorithm", "Experiment", "Node", "Results", "UserError", "load", "run"]
_PLACES = {
    "Algorithm": "testbed.api", "Node": "testbed.api", "UserError": "testbed.errors",
    "Experiment": "testbed.scripting.experiment", "Results": "testbed.scripting.results",
    "load": "testbed.scripting.run", "run": "testbed.scripting.run",
}  # fmt: skip

compat.install()


def __getattr__(name: str) -> Any:
    """What is meant for users, imported when it is asked for: guests import this package, and have no time for it."""
    if name == "__version__":
        from testbed.version import version

        return version()
    if name not in _PLACES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from importlib import import_module

    return getattr(import_module(_PLACES[name]), name)


def __dir__() -> list[str]:
    return [*__all__, "__version__"]
