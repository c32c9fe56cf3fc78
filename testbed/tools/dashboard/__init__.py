"""The web interface of `testbed serve`."""
