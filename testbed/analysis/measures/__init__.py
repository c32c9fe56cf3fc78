"""Statistics of recorded runs: learning curves, time to target, straggler delays and confidence intervals."""
