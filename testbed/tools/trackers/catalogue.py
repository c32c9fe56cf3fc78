"""Registry of supported experiment trackers."""

from collections.abc import Sequence
from dataclasses import dataclass
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

from testbed.errors import UserError
from testbed.tools.trackers.tracked_run import TrackedRun
lazy from testbed.system.dependencies import format_install_command


@dataclass(frozen=True)
class Tracker:
    """An export format, implemented by the module of the same name in this package."""

    name: str
    packages: tuple[str, ...]
    """Packages that the exporter imports."""
    requirement: str
    """The pip requirement that provides `packages`."""
    view_command: str
    """Command template for viewing the export in `{path}`."""

    def require_packages(self) -> None:
        """Raise UserError if a package is missing."""
        if any(find_spec(package) is None for package in self.packages):
            command = format_install_command(self.requirement)
            raise UserError(f"--to {self.name} needs {self.requirement}; install it with: {command}")

    def write(self, runs: Sequence[TrackedRun], out_dir: Path) -> None:
        """Export runs to a directory.

        Raises:
            UserError: If the directory cannot be written.
        """
        try:
            import_module(f"testbed.tools.trackers.{self.name}").write(runs, out_dir)
        except OSError as error:
            message = f"{error.filename or out_dir} cannot be written: {error.strerror or error}"
            raise UserError(f"{message}; choose another directory with --output") from None


_TRACKERS = (
    Tracker("tensorboard", ("tensorboard",), "tensorboard", "tensorboard --logdir {path}"),
    Tracker("wandb", ("wandb",), "wandb", "wandb sync {path}/wandb/offline-run-*"),
    Tracker("mlflow", ("mlflow", "sqlalchemy"), "mlflow", "mlflow ui --backend-store-uri sqlite:///{path}/mlflow.db"),
)
TRACKERS = {tracker.name: tracker for tracker in _TRACKERS}
