"""Python interface for defining, running and loading experiments. Use it through `import testbed as tb`."""
