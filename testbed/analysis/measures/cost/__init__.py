"""Step times, energy and prices of a whole job. Start with `job_cost.py`."""
