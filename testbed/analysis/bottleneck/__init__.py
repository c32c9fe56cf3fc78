"""What limits an algorithm's time to target.

Start with `bottleneck.py`, which chooses among the causes that `time_sampling.py` finds on the critical paths.
`tcp_stalls.py` measures the time that those paths lose to stalled connections.
"""
