"""Templates for `testbed new`. They are valid, linted files; generation only substitutes the name."""
