"""The tables of results in the manual. The scripts in `docs/` and `benchmarks/` use them; no command does."""
