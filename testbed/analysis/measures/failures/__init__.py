"""What failures did to finished runs. Start with `resilience.py`; `stalls.py` detects runs that stop progressing."""
