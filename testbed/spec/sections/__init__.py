"""The keys of an experiment file, with one module per section. Start with `workload.py` for an example."""
