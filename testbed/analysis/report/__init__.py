"""The self-contained HTML report. The entry point is `build.write_report`."""
