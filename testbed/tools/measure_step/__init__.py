"""The benchmarks behind `testbed measure-step`."""
