"""The points that tuning tries. `planning` chooses them for each algorithm, from the samples of `space`."""
