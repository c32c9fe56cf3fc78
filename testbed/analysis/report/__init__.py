"""The self-contained HTML report. Start with `write_report` in `build.py`."""
