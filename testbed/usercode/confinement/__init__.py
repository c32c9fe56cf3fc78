"""Confinement of scripts and algorithms that are read or tried, not run. It prevents accidents, not attacks."""
