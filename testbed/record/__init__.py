"""Storage and loading of run results. Start with `run_dir.py` for writing, or with `results.py` for reading.

annotations/  the files beside an experiment's runs
provenance/   the code, files and command that produced a run

Example:
    from testbed.record import load
    results = load("results/quickstart")
    results.runs          # one row per run: algorithm, seed, state, reason, degraded, path
    results.metrics       # evaluations as a DataFrame; also .spans, .messages, .links, .notes, ...

Engines and guests also import this package, so pandas and Arrow are imported lazily.
"""

lazy from testbed.record.results import Results, load, load_results

__all__ = ["Results", "load", "load_results"]
