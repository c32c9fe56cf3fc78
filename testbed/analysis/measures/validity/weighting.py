"""The weight that each algorithm gives a worker's loss, which determines the objective that it minimises."""

from testbed.record.results import Results

MIN_IMBALANCE = 0.1
"""Total variation distance between equal weights and weights by samples, above which the objectives differ."""


def compute_sample_fractions(results: Results) -> dict[str, float]:
    """Return each worker's fraction of the training samples in the run where they are least equal."""
    counts = results.classes.groupby(["algorithm", "seed", "node"], observed=True)["samples"].sum()
    runs = []
    for _, samples in counts.groupby(["algorithm", "seed"], observed=True):
        workers = samples.index.get_level_values("node")
        runs.append(dict(zip(workers, samples / samples.sum(), strict=True)))
    return max(runs, key=compute_imbalance, default={})


def compute_label_shift(results: Results) -> float:
    """Return the total variation distance by which equal weights move the distribution of the training labels."""
    counts = results.classes.pivot_table("samples", "label", "node", aggfunc="sum", fill_value=0, observed=True)
    pooled = counts.sum(axis=1) / counts.to_numpy().sum()
    equal = (counts / counts.sum()).mean(axis=1)
    return float((pooled - equal).abs().sum() / 2)


def compute_imbalance(fractions: dict[str, float]) -> float:
    """Return the total variation distance of the workers' fractions from equal ones."""
    return sum(abs(fraction - 1 / len(fractions)) for fraction in fractions.values()) / 2
