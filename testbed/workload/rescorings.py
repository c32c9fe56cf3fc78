"""The revisions of scoring, and what the earlier ones did wrong. A dry run finds what applies to a workload."""

from enum import StrEnum

SCORING_REVISION = 6
"""1 (stored as true) checked the meaning of a model's outputs, 2 also observed the arguments of its loss, 3 omitted
what only training does, 4 allows for collate functions that reorder or mix samples, 5 gives a Lightning module its
batch-transfer hooks and a trainer, and 6 keeps what local steps write to the parameters."""


class Rescoring(StrEnum):
    """A fault of earlier revisions. The values continue "a version that ..."."""

    OTHER_OUTPUT = "scored an output that the loss does not use"
    OTHER_PAIRS = "scored other outputs or labels than the loss did"
    LOSS_WEIGHTS = "weighted the test loss by other labels than it averages over"
    IGNORED_STEP = "ignored the module's training_step"
    SHIFT = "did not shift the labels as the loss does"
    COMPILED = "missed the loss of a compiled model"
    SELECTION = "scored only the samples that the loss selects"
    TRAINING_STEP = "evaluated the module with training_step"
    UNSEEN_PAIRS = "did not find the labels that the loss uses"
    RETURNED_SELECTION = "scored only the samples that the step selects"
    SPECTRAL_NORM = "did not update the vectors of spectral_norm"
    BATCH_ORDER = "did not notice that the collate function reorders or mixes samples"
    BATCH_HOOKS = "did not call the module's batch-transfer hooks"
    TRAINER = "gave the module no trainer, global_step or batch_idx"
    WRITES = "discarded what the model writes to its parameters"

    def affects(self, revision: int) -> bool:
        """Return whether a revision had this fault."""
        if self is Rescoring.WRITES:
            return revision <= 5
        if self in (Rescoring.BATCH_HOOKS, Rescoring.TRAINER):
            return revision <= 4
        if self is Rescoring.BATCH_ORDER:
            return revision <= 3
        if self in (Rescoring.COMPILED, Rescoring.SELECTION, Rescoring.TRAINING_STEP):
            return revision == 2
        if self in (Rescoring.UNSEEN_PAIRS, Rescoring.RETURNED_SELECTION, Rescoring.SPECTRAL_NORM):
            return revision <= 2
        return revision <= 1
