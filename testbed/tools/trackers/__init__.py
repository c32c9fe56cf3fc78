"""Export of finished runs to experiment trackers: one module per tracker, and the shared `tracked_run`."""
