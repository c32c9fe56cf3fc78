"""Transfer-only algorithms. Arrivals are recorded as `arrived` notes, with the sender as the peer."""
