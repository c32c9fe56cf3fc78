"""The inputs of user code other than files: variables, listed directories, and what a loader returns."""
