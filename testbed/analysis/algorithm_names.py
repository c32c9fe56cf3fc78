"""Published spellings of the built-in algorithms, for display. Data files and frames always use labels."""

from testbed.record.results import Results

# Algorithms are identified by file name. For these, it is the lower-case spelling with underscores as separators.
_REGULAR_NAMES = (
    "ACCO", "AllReduce", "ASGD", "Async DiLoCo", "Decoupled DiLoCo", "DeMo", "DGA", "DGC", "DiLoCo", "DivShare",
    "DSE-SGD", "ESync", "Fair ASGD", "FedAsync", "FedAvg", "FedBuff", "FedProx", "Groups in turn", "GSSP", "HALoS",
    "Hermes", "HiPS", "Hop", "LB-BSP", "Local", "NBSync", "NetMax", "NoLoCo", "Overlap-FedAvg", "Overlap-Local-SGD",
    "PowerSGD", "Prague", "SCAFFOLD", "SGP", "Sharded SSGD", "Slim-DP", "SparseLoCo", "SSGD", "SSP", "Streaming DiLoCo",
    "Clustered FL", "Planned gossip", "RMFL",
)  # fmt: skip
PUBLISHED_NAMES = {name.lower().replace(" ", "_").replace("-", "_"): name for name in _REGULAR_NAMES}
"""Published spelling of each built-in algorithm, keyed by its name in experiment files."""
PUBLISHED_NAMES.update(adpsgd="AD-PSGD", adpsgd_pull="AD-PSGD (pull)", colearning="Co-learning", dpsgd="D-PSGD")


def get_display_names(results: Results) -> dict[str, str]:
    """Map every algorithm label in `results` to a unique display name.

    A built-in algorithm with its default label gets its published spelling, unless another algorithm is already
    labelled that way. Custom labels, custom algorithms and programs are unchanged.
    """
    names = {label: label for label in results.algorithms}
    for (label, _), run in results.specs.items():
        algorithm = run.algorithm
        if algorithm.label == algorithm.name and not algorithm.file and not algorithm.programs:
            # Keep suffixes such as " (earlier)", which mark runs that are not pooled.
            name = label.replace(algorithm.name, PUBLISHED_NAMES.get(algorithm.name, algorithm.name), 1)
            names[label] = label if name in names else name
    return names
