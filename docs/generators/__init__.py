"""The tables of results in the manual. The scripts in `docs/` and `benchmarks/` use them; no command does.

Start with `published_tables.py`, which formats the summaries in `results/published`. `publishing.py` makes a
summary, `changes.py` compares it with today's settings, and `replay.py` with a new run.
"""
