"""Execution of runs on a Dask cluster, an optional part.

Start with `executor.py` on the client, or with `handlers.py` on a worker. `slurm_job.py` starts a cluster within a
Slurm job.
"""
