"""Evidence that a comparison is unequal or inaccurate, which `testbed.analysis.checks` turns into warnings."""
