"""The checks that precede a run. Start with `settings_checks.py`."""
