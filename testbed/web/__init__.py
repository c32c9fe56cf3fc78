"""The pages of `testbed serve`: all results of a folder in a browser."""
