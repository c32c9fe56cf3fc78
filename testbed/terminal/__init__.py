"""Terminal output: progress displays, tables and logging."""
