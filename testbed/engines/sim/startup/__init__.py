"""The quick start of simulated runs, from a process that has imported the libraries. Start with `forkserver.py`."""
