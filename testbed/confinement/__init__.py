"""Confinement of user code that is read or tried, rather than run. It prevents accidents, not attacks."""
