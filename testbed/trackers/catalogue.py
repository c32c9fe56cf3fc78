"""The experiment trackers that runs can be exported to."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

from testbed.errors import UserError
from testbed.trackers.tracked_run import TrackedRun


@dataclass(frozen=True)
class Tracker:
    """A format, written by the module of the same name in this package."""

    name: str
    packages: tuple[str, ...]
    """What its module imports."""
    requirement: str
    """What pip installs to have them."""
    view: str
    """The command that shows what was written to {folder}."""

    def require_packages(self) -> None:
        """Raise UserError if a package is missing."""
        if any(find_spec(package) is None for package in self.packages):
            from testbed.engines.host.dependencies import install

            raise UserError(f"--to {self.name} needs {self.requirement}; install it with: {install(self.requirement)}")

    def write(self, runs: Sequence[TrackedRun], folder: Path) -> None:
        """Write runs into a folder. UserError if that is impossible."""
        try:
            import_module(f"testbed.trackers.{self.name}").write(runs, folder)
        except OSError as error:
            fault = f"{error.filename or folder} cannot be written: {error.strerror or error}"
            raise UserError(f"{fault}; name another folder with --into") from None


TRACKERS = {
    tracker.name: tracker
    for tracker in (
        Tracker("tensorboard", ("tensorboard",), "tensorboard", "tensorboard --logdir {folder}"),
        Tracker("wandb", ("wandb",), "wandb", "wandb sync {folder}/wandb/offline-run-*"),
        Tracker(
            "mlflow", ("mlflow", "sqlalchemy"), "mlflow", "mlflow ui --backend-store-uri sqlite:///{folder}/mlflow.db"
        ),
    )
}
