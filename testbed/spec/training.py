"""The parts of a workload's training settings that follow from its code and its horizon, rather than from a key."""

from dataclasses import dataclass

ADAPTIVE_OPTIMISERS = ("adam", "adamw")
"""Optimisers with per-parameter step sizes, configured by `betas` instead of `momentum`."""
BUILT_IN_OPTIMISERS = ("sgd", "nesterov", *ADAPTIVE_OPTIMISERS, "adaptive_momentum")
"""The optimisers of `testbed.workload.optimiser`, which need no PyTorch."""
MUON = "muon"
_TORCH_CLASSES = (
    "Adadelta", "Adafactor", "Adagrad", "Adam", "Adamax", "AdamW", "ASGD", "LBFGS", "Muon", "NAdam", "RAdam", "RMSprop",
    "Rprop", "SGD", "SparseAdam",
)  # fmt: skip
TORCH_OPTIMISERS = {name.lower(): name for name in _TORCH_CLASSES}
"""The class in `torch.optim` for each name."""
OWN_OPTIMISER = "model"
"""Name of the optimiser that the model's `configure_optimizers` returns."""
TRAINING_KEYS = (
    "optimizer", "optimizer_options", "betas", "weight_decay", "clip", "batch_size", "lr_warm_up", "lr_drops",
    "lr_cosine",
)  # fmt: skip
"""The keys of `workload` that an entry or `tune.space` can override, besides `lr` and `sgd_momentum`."""
TRAINING_FIELDS = (
    "optimiser", "optimiser_options", "lr", "momentum", "betas", "weight_decay", "clip", "batch_size", "lr_warm_up",
    "lr_drops", "lr_cosine", "lr_warm_up_fraction", "lr_drop_fractions", "lr_cosine_fraction", "traits",
)  # fmt: skip
"""The fields of `Workload` that these keys affect."""


@dataclass(frozen=True)
class Limits:
    """The limits that the user wrote in `horizon`. They stay the same if a tool shortens a run."""

    time: float | None = None
    rounds: int | None = None
    samples: int | None = None


@dataclass(frozen=True)
class TrainingTraits:
    """What a trial has found out about a PyTorch optimiser or a Lightning module."""

    state_size: int = 0
    """Number of float32 values that hold the optimiser's state, with room for growth."""
    has_scheduler: bool = False
    is_random: bool = False
    """Whether the optimiser draws random numbers."""
    is_stateless: bool = False
    """Whether it keeps nothing between its steps."""
    reads_progress: bool = False
    """Whether the gradient depends on a Lightning module's `global_step`, `current_epoch` or `batch_idx`."""
    reads_length: bool = False
    """Whether a Lightning module asks its trainer for the length of the run."""
    hidden_matrices: tuple[str, ...] = ()
    """Names of the tensors that Muon updates."""
    summary: str = ""
    """Description of the optimisers and schedulers."""


@dataclass(frozen=True)
class TrainingReport:
    """Outcome of that trial."""

    error: str = ""
    key: str = "optimiser"
    """Field of the workload that caused the error."""
    lr: float = 0.0
    """The rate of a module's own optimiser."""
    traits: TrainingTraits = TrainingTraits()
    warnings: tuple[str, ...] = ()
