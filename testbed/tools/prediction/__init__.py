"""The comparison of runs on real hosts with emulated or simulated runs of the same experiment. Start with `show.py`."""
